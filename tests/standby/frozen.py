"""Freezes a node's volume, and starts a successor on a copy of its blocks: `python -m standby.frozen MERIDIAN`."""

import json
import subprocess
import sys
import threading
import time
import urllib.request
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from signal import SIGHUP

from botocore.exceptions import BotoCoreError, ClientError

from harness.checks import claim, equal, eventually, holds, refused, run
from harness.installed import OPERATIONS_PORT, Installed
from harness.regions import AP, EU, US

from .tools import block_image, call

HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
SUCCESSOR = "127.0.0.9"
LIMIT_SECONDS = 6
BOOT_ID = "/proc/sys/kernel/random/boot_id"


def runs(process: int) -> bool:
    """Returns whether a process has a thread that can speak. Those that wait for the disk outlast its end."""
    with suppress(OSError):
        stats = [file.read_text() for file in Path(f"/proc/{process}/task").glob("*/stat")]
        return any(stat.rpartition(")")[2].split()[0] in "RS" for stat in stats)
    return Path(f"/proc/{process}").exists()


def successor_answers() -> bool:
    """Readiness would not do: beside a former node that still runs, the successor may never reach it."""
    with suppress(OSError), urllib.request.urlopen(f"http://{SUCCESSOR}:{OPERATIONS_PORT}/healthz", timeout=2):
        return True
    return False


@contextmanager
def on_volume(region: str, limit: int = LIMIT_SECONDS) -> Iterator[tuple[Installed, Path]]:
    """Starts a cluster in which one Region has its data on a block image."""
    with ExitStack() as undo:
        cluster = undo.enter_context(Installed(sys.argv[1], HOSTS, "frozen", f"--api-name={SUCCESSOR}"))
        volume = cluster.directory / region / "data"
        volume.mkdir()
        call("mount", "-o", "loop", block_image(Path(cluster.work.name) / "image"), volume)
        undo.callback(call, "umount", "--lazy", volume)
        undo.callback(subprocess.run, ["fsfreeze", "--unfreeze", volume], capture_output=True)
        volume.chmod(0o700)
        cluster.configure(region, f"[limits]\ndisk_watch_ms = {limit * 1000}")
        cluster.start(*HOSTS)
        yield cluster, volume


@contextmanager
def successor(cluster: Installed, region: str, is_other_machine: bool) -> Iterator[None]:
    """Starts the Region at another address, on the blocks that its volume has now."""
    work, directory = Path(cluster.work.name), cluster.directory / region
    call("cp", "--sparse=always", work / "image", work / "moved")
    (directory / "moved").mkdir()
    call("mount", "-o", "loop", work / "moved", directory / "moved")
    settings = (directory / "node.toml").read_text().replace(HOSTS[region], SUCCESSOR).replace('"data"', '"moved"')
    (directory / "moved.toml").write_text(settings)
    (work / "boot_id").write_text(str(uuid.uuid4()) if is_other_machine else Path(BOOT_ID).read_text())
    script = f'mount --bind {work}/boot_id {BOOT_ID} && exec "$@"'
    command = [
        "unshare",
        "--mount",
        "sh",
        "-c",
        script,
        "sh",
        cluster.binary,
        "node",
        f"--config={directory}/moved.toml",
    ]
    node = subprocess.Popen(command, stderr=subprocess.DEVNULL)
    cluster.hosts[region] = SUCCESSOR
    for other in set(HOSTS) - {region}:
        file = cluster.directory / other / "node.toml"
        file.write_text(file.read_text().replace(HOSTS[region], SUCCESSOR))
        cluster.nodes[other].send_signal(SIGHUP)
    try:
        yield
    finally:
        node.kill()
        node.wait()
        call("umount", "--lazy", directory / "moved")


def overlap(region: str, is_busy: bool = False, limit: int = LIMIT_SECONDS, waits: bool = True) -> bool:
    """Moves a Region away from a frozen volume. Returns whether the former node ran when its successor began."""
    with on_volume(region, limit) as (cluster, volume):
        leader = json.loads(cluster.run("status", "--output=json"))["regions"][0]["leader_region"]
        equal(leader, US, "the bootstrapping node leads")
        former, kms, served = cluster.nodes[region].pid, cluster.kms(region), list[float]()
        key = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
        stops = threading.Event()

        def use() -> None:
            while not stops.wait(0.02):
                with suppress(BotoCoreError, ClientError):
                    began = time.monotonic()
                    kms.encrypt(KeyId=key, Plaintext=b"use")
                    served.append(began)

        if is_busy:
            threading.Thread(target=use, daemon=True).start()
            eventually("the key is used", lambda: served)
        call("fsfreeze", "--freeze", volume)
        frozen = time.monotonic()
        with successor(cluster, region, waits):
            ended, alive = None, cluster.directory / region / "moved/alive"
            before = alive.read_text() if limit else ""
            # A node writes its boot ID just before it speaks. Without another one, its answer has to show that.
            while not (alive.read_text() != before if limit and waits else successor_answers()):
                holds(time.monotonic() < frozen + 60, "the successor starts")
                ended = ended or (None if runs(former) else time.monotonic())
                time.sleep(0.02)
            spoke, both = time.monotonic(), runs(former)
            if limit and waits:
                times = (ended or spoke) - frozen, spoke - frozen
                print("        the node ended after {:.1f} s, its successor began after {:.1f} s".format(*times))
                holds(ended and ended < frozen + limit * 1.1, "the node ends within the limit")
                eventually("the successor is ready", lambda: cluster.is_ready(region))
                present = cluster.kms(region)
                eventually("the key is disabled", lambda: present.disable_key(KeyId=key))
                refused("DisabledException", None, present.encrypt, KeyId=key, Plaintext=b"use")
            stops.set()
            equal([began for began in served if began > frozen], [], "requests served on the frozen volume")
            return both


@claim
def an_idle_leader_a_busy_leader_and_a_follower_end_before_their_successors_speak() -> None:
    equal([overlap(US), overlap(US, is_busy=True), overlap(EU, is_busy=True)], [False] * 3)


@claim
def both_run_at_once_without_the_watch_and_without_the_wait() -> None:
    equal([overlap(EU, limit=0), overlap(EU, limit=30, waits=False)], [True] * 2)


@claim
def a_stall_of_half_the_limit_and_a_full_disk_end_nothing() -> None:
    with on_volume(EU) as (cluster, volume):
        call("fsfreeze", "--freeze", volume)
        time.sleep(LIMIT_SECONDS / 2)
        call("fsfreeze", "--unfreeze", volume)
        cluster.kms(EU).create_key()
        # The store ends a node that must write to a full disk. Alone, it has nothing to write.
        for other in (US, AP):
            cluster.stop(other)
        time.sleep(LIMIT_SECONDS)
        # ext4 returns some blocks once it has written the file.
        for number, size in enumerate(("1M", "4k", "4k")):
            subprocess.run(["dd", "if=/dev/zero", f"of={volume}/filler{number}", f"bs={size}"], capture_output=True)
            call("sync", "--file-system", volume)
        equal(call("stat", "--file-system", "--format=%a", volume), "0", "free blocks")
        time.sleep(LIMIT_SECONDS * 1.5)
        equal(cluster.nodes[EU].poll(), None, "the node's exit code")


call("ip", "link", "set", "lo", "up")
sys.exit(run("frozen volumes"))
