"""A cluster whose Regions are in network namespaces of their own, with delay, jitter and lost packets between them.

Each namespace has a TUN device, and a process moves the IP packets between them, so the kernel needs no netem. The
script's own namespace is a further machine beside one Region.
"""

import fcntl
import heapq
import itertools
import os
import random
import re
import select
import socket
import struct
import subprocess
import time
from dataclasses import dataclass
from multiprocessing import Process

from .checks import eventually
from .cluster import COMMAND_SECONDS, die_with_parent
from .installed import Installed
from .load import metric
from .regions import AP, EU, US

HOSTS = {US: "10.77.0.1", EU: "10.77.0.2", AP: "10.77.0.3"}
OWN_ADDRESS = "10.77.0.9"
# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


@dataclass(frozen=True)
class Links:
    """The round trips in milliseconds, and what the links do to each packet."""

    us_eu: float
    eu_ap: float
    us_ap: float
    jitter: float = 0.0
    loss: float = 0.0

    def delay(self, source: str, target: str) -> float:
        """Returns the seconds of one way."""
        trips = {frozenset((US, EU)): self.us_eu, frozenset((EU, AP)): self.eu_ap, frozenset((US, AP)): self.us_ap}
        return trips.get(frozenset((source, target)), 0) / 2000


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True, timeout=30)


def _nft(region: str, script: str) -> str:
    command = ["ip", "netns", "exec", region, "nft", "--file", "-"]
    return subprocess.run(command, input=script, stdout=subprocess.PIPE, text=True, check=True, timeout=30).stdout


def _device(name: str, address: str, namespace: str | None) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TUN | IFF_NO_PI))
    there = ("-n", namespace) if namespace else ()
    if namespace:
        _ip("netns", "add", namespace)
        _ip("link", "set", name, "netns", namespace)
    _ip(*there, "address", "add", f"{address}/24", "dev", name)
    for link in (name, "lo"):
        _ip(*there, "link", "set", link, "up", "txqueuelen", "10000")
    return device


def _route(machines: dict[bytes, tuple[int, str]], links: Links) -> None:
    """Delivers packets for ever. Those of one link stay in their order."""
    regions, draw, numbers = dict(machines.values()), random.Random(1), itertools.count()
    waiting: list[tuple[float, int, int, bytes]] = []
    last: dict[tuple[int, int], float] = {}
    while True:
        pause = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        for source in select.select(regions, [], [], pause)[0]:
            packet = os.read(source, 65536)
            target, region = machines.get(packet[16:20], (None, ""))
            delay = links.delay(regions[source], region)
            if target is None or (delay and draw.random() < links.loss):
                continue
            due = time.monotonic() + delay * (1 + draw.uniform(-links.jitter, links.jitter))
            last[source, target] = max(due, last.get((source, target), 0))
            heapq.heappush(waiting, (last[source, target], next(numbers), target, packet))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(*heapq.heappop(waiting)[2:])


class Continents(Installed):
    """The cluster and its network. The script must run `alone`."""

    def __init__(self, binary: str, links: Links, beside: str, *options: str) -> None:
        super().__init__(binary, HOSTS, "continents", *options)
        # `ip netns` keeps its names there. The mount is in the script's own namespace.
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True, timeout=30)
        self.machines = {
            socket.inet_aton(host): (_device("wan", host, region), region) for region, host in HOSTS.items()
        }
        self.machines[socket.inet_aton(OWN_ADDRESS)] = (_device("wan", OWN_ADDRESS, None), beside)
        self.router = Process(target=_route, args=(self.machines, links), daemon=True)
        self.router.start()

    def __exit__(self, *error: object) -> None:
        super().__exit__(*error)
        self.router.kill()
        self.router.join()
        for device, _ in self.machines.values():
            os.close(device)
        _ip("-all", "netns", "delete")

    def launch(self, *regions: str) -> None:
        for region in regions:
            with open(self.directory / region / "node.log", "a") as log:
                node = [self.binary, "node", "--config", str(self.directory / region / "node.toml")]
                command = ["ip", "netns", "exec", region, *node]
                self.nodes[region] = subprocess.Popen(command, stdout=log, stderr=log, preexec_fn=die_with_parent)

    def leader(self) -> str:
        """Waits until a Region leads, and returns it."""
        return eventually(
            "a leader",
            lambda: next((region for region in HOSTS if metric(self, region, "meridian_raft_is_leader")), None),
        )

    def replicated_key(self, primary: str = US) -> str:
        """Creates a key that is enabled in every Region."""
        kms = self.kms(primary)
        key = eventually("a key", lambda: kms.create_key(MultiRegion=True))["KeyMetadata"]["KeyId"]
        for region in HOSTS.keys() - {primary}:
            kms.replicate_key(KeyId=key, ReplicaRegion=region)
            replica = self.kms(region)
            eventually("the replica", lambda replica=replica: replica.describe_key(KeyId=key)["KeyMetadata"]["Enabled"])
        return key

    def succeeds(self, *arguments: str) -> bool:
        """Runs an operator's command, and returns whether it exits with code 0."""
        command = [self.binary, *arguments, "--cluster", self.file]
        return subprocess.run(command, capture_output=True, timeout=COMMAND_SECONDS).returncode == 0

    def move(self, key: str, to: str) -> None:
        """Repeats `meridian promote` until the Region `to` reports that it is the key's primary Region."""
        kms = self.kms(to)

        def has_moved() -> bool:
            self.succeeds("promote", key, "--to", to, "--yes")
            described = kms.describe_key(KeyId=key)["KeyMetadata"]
            return described["MultiRegionConfiguration"]["PrimaryKey"]["Region"] == to

        eventually(f"the key moves to {to}", has_moved)

    def drop(self, sender: str, receiver: str, match: str) -> None:
        """Drops the packets from one Region to another that an expression of nftables matches."""
        chain = f"type filter hook input priority 0; ip saddr {HOSTS[sender]} {match} counter drop;"
        _nft(receiver, f"table ip faults {{ chain input {{ {chain} }}; }}")

    def dropped(self, receiver: str) -> int:
        """Returns the number of packets to a Region that its rules have dropped."""
        return sum(map(int, re.findall(r"counter packets (\d+)", _nft(receiver, "list ruleset"))))

    def heal(self) -> None:
        """Removes the rules of `drop`, and waits until the cluster is healthy."""
        for region in HOSTS:
            _nft(region, "flush ruleset")
        eventually("the cluster is healthy", lambda: self.succeeds("status"))
