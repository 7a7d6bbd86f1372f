"""CPU time of a multi-Region key beside that of a put in etcd: `python -m benchmarks.beside_etcd MERIDIAN ETCD [KEYS]`.

Both clusters have three members, TLS and the same disk, and take turns. The times depend on the machine and on the
number of clients, so compare the ratios. The last rows show whether a key's later rotations cost more than its first.
"""

import os
import subprocess
import sys
import time
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import grpc

from benchmarks.real_size import HOSTS, ask, create, promote
from harness.alone import alone
from harness.checks import eventually
from harness.cluster import die_with_parent
from harness.installed import Installed
from harness.load import for_each
from harness.regions import US

CLIENTS, ROUNDS, PUTS_PER_KEY = 32, 3, 9
# Keys that get every rotation but the last that AWS allows.
OLD_KEYS, ROTATIONS = 96, 24
PUT = "etcd put, 1 KiB"


class Etcd:
    """Three members with the certificates and addresses of a cluster's Regions."""

    def __init__(self, program: str, cluster: Installed) -> None:
        peers = ",".join(f"{name}=https://{host}:2380" for name, host in HOSTS.items())
        self.members = []
        for name, host in HOSTS.items():
            home = cluster.directory / name
            command = [program, f"--name={name}", f"--data-dir={home}/etcd", f"--initial-cluster={peers}"]
            command += ["--peer-auto-tls", f"--cert-file={home}/node.pem", f"--key-file={home}/node-key.pem"]
            command += [f"--{flag}-client-urls=https://{host}:2379" for flag in ("listen", "advertise")]
            command += [f"--{flag}-peer-urls=https://{host}:2380" for flag in ("listen", "initial-advertise")]
            command += [f"--listen-metrics-urls=http://{host}:2381", "--heartbeat-interval=400"]
            command += ["--election-timeout=2000"]
            self.members.append(subprocess.Popen(command, stderr=subprocess.DEVNULL, preexec_fn=die_with_parent))
        leader = eventually("etcd has a leader", lambda: next(filter(self._leads, HOSTS.values()), None))
        tls = grpc.ssl_channel_credentials(cluster.authority.read_bytes())
        # Each client has a connection of its own, as those of Meridian do.
        options = [("grpc.use_local_subchannel_pool", 1)]
        channels = [grpc.secure_channel(f"{leader}:2379", tls, options) for _ in range(CLIENTS)]
        self.clients = [channel.unary_unary("/etcdserverpb.KV/Put") for channel in channels]
        self.put(CLIENTS)

    @staticmethod
    def _leads(host: str) -> bool:
        try:
            with urllib.request.urlopen(f"http://{host}:2381/metrics", timeout=5) as page:
                return b"\netcd_server_is_leader 1" in page.read()
        except OSError:
            return False

    def put(self, count: int) -> None:
        def client(put: Any) -> None:
            for _ in range(count // CLIENTS):
                # A PutRequest with a key of 32 bytes and a value of 1,024.
                put(b"\x0a\x20" + os.urandom(32) + b"\x12\x80\x08" + os.urandom(1024), timeout=30)

        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(client, self.clients))


def processor_seconds(members: Iterable[subprocess.Popen[bytes]]) -> float:
    """Returns the time of all threads, by the clock IDs of clock_getcpuclockid(3)."""
    return sum(time.clock_gettime(~member.pid << 3 | 2) for member in members)


def main() -> None:
    each = (int(sys.argv[3]) if len(sys.argv) > 3 else 900) // ROUNDS
    seconds, counts = defaultdict[str, float](float), defaultdict[str, int](int)

    def measure(name: str, members: Iterable[subprocess.Popen[bytes]], count: int, work: Callable[[], Any]) -> Any:
        def is_idle() -> bool:
            used = processor_seconds(members)
            time.sleep(0.4)
            return processor_seconds(members) - used < 0.02

        before, result = processor_seconds(members), work()
        eventually(f"the work of {name} has ended", is_idle)
        seconds[name] += processor_seconds(members) - before
        counts[name] += count
        return result

    with Installed(sys.argv[1], HOSTS) as cluster:
        cluster.start(*HOSTS)
        etcd, nodes, keys = Etcd(sys.argv[2], cluster), cluster.nodes.values(), []
        puts = each * PUTS_PER_KEY // CLIENTS * CLIENTS
        for _ in range(ROUNDS):
            keys += measure("create and replicate", nodes, each, partial(for_each, cluster, US, range(each), create))
            measure(PUT, etcd.members, puts, partial(etcd.put, puts))

        def rotate(some: list[str]) -> None:
            for_each(cluster, US, some, lambda connection, key: ask(connection, "RotateKeyOnDemand", KeyId=key))

        old, keys = keys[:OLD_KEYS], keys[OLD_KEYS:]
        measure("rotate", nodes, len(keys), partial(rotate, keys))
        for direction in ("--from", "--back-to"):
            measure("move", nodes, len(old + keys), partial(promote, cluster, direction, US))
        for number in range(ROTATIONS):
            measure(f"rotations {number // 8 * 8 + 1} to {number // 8 * 8 + 8}", nodes, len(old), partial(rotate, old))
    costs = {name: seconds[name] / counts[name] for name in seconds}
    print(f"{'all three members':24}{'CPU ms':>8}{'in puts':>9}")
    for name, cost in costs.items():
        print(f"{name:24}{cost * 1000:8.2f}{cost / costs[PUT]:9.1f}")


if __name__ == "__main__":
    alone("benchmarks.beside_etcd")
    main()
