"""The life of a large cluster from `meridian init`.

Usage: `python -m benchmarks.real_size MERIDIAN [KEYS]`. Prints its figures.

It creates keys in three Regions, rotates a tenth, kills and starts a node, moves all keys away from a dead Region and
back, brings a Region back with an empty disk, and restarts each node as an upgrade does. It fails if a call in a
running Region fails, or if an open console causes an election. TMPDIR must be on a disk.
"""

import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

from acceptance.console import scene
from harness.alone import alone
from harness.checks import equal, eventually, holds
from harness.installed import Installed
from harness.load import Encrypting, connect, for_each, metric
from harness.regions import AP, EU, US
from harness.signed import Connection

HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
STEP_SECONDS = 3_600
PLAN_SECONDS = 60
MIB = 1 << 20


def ask(connection: Connection, operation: str, **members: str | bool) -> Any:
    answer = connection.send(operation, members)
    holds(answer.status == 200, f"{operation}: {answer}")
    return answer.json


def create(connection: Connection, _: int) -> str:
    key = ask(connection, "CreateKey", MultiRegion=True)["KeyMetadata"]["KeyId"]
    for region in (EU, AP):
        ask(connection, "ReplicateKey", KeyId=key, ReplicaRegion=region)
    return key


def create_while_planning(cluster: Installed, count: int) -> list[str]:
    """Creates keys while the console shows the plan of a move. Prints how long that plan has lacked a key."""
    times: list[float] = []
    oldest = 0.0

    def timed(connection: Connection, number: int) -> str:
        key = create(connection, number)
        times.append(time.monotonic())
        return key

    settle(cluster)
    term = metric(cluster, US, "meridian_raft_term")
    with scene.started(cluster.binary, "--cluster", cluster.file) as console, ThreadPoolExecutor(1) as pool:
        console.cookie = console.request(console.link.removeprefix(console.base)).headers["Set-Cookie"].split(";")[0]

        def planned() -> int:
            figures = re.findall(r'class="badge \w+">([\d,]+)<', console.request(f"move?from={US}").text)
            return sum(int(figure.replace(",", "")) for figure in figures)

        eventually("the console has a plan", planned, PLAN_SECONDS)
        before, creation = planned(), pool.submit(for_each, cluster, US, range(count), timed)
        while not creation.done():
            lacking = times[max(0, planned() - before) :]
            oldest = max(oldest, time.monotonic() - lacking[0] if lacking else 0)
            time.sleep(0.5)
    equal(metric(cluster, US, "meridian_raft_term"), term, "the Raft term after the console was open")
    print(f"  the console's plan was at most {oldest:.1f} s old", flush=True)
    return creation.result()


def until(what: str, condition: Any) -> None:
    eventually(what, lambda: condition() or time.sleep(0.25), STEP_SECONDS)


def settle(cluster: Installed) -> None:
    """Waits until the control log has stood still for two seconds in all running Regions."""

    def indexes() -> set[float]:
        return {metric(cluster, region, "meridian_raft_applied_index") for region in cluster.nodes}

    until(
        "the Regions have no work left",
        lambda: len(before := indexes()) == 1 and not time.sleep(2) and before == indexes(),
    )


def promote(cluster: Installed, *arguments: str) -> None:
    command = [cluster.binary, "promote", *arguments, "--yes", "--cluster", cluster.file]
    done = subprocess.run(command, capture_output=True, text=True, timeout=STEP_SECONDS)
    equal(done.returncode, 0, done.stdout[-2000:] + done.stderr)


def start(cluster: Installed, region: str) -> None:
    started = time.monotonic()
    cluster.launch(region)
    until(f"{region} is ready", lambda: cluster.is_ready(region))
    print(f"  {region} is ready after {time.monotonic() - started:.1f} s", flush=True)


@contextmanager
def step(cluster: Installed, name: str, key: str, *running: str) -> Iterator[None]:
    """Runs a step while a client encrypts in each Region that keeps running."""
    print(name, flush=True)
    with ExitStack() as stack:
        clients = [stack.enter_context(Encrypting(cluster, region, key)) for region in running]
        started = time.monotonic()
        yield
        seconds = time.monotonic() - started
        settle(cluster)
    equal([failure for client in clients for failure in client.failures], [], name)
    calls, longest = sum(client.calls for client in clients), max(client.longest for client in clients)
    term = metric(cluster, running[0], "meridian_raft_term")
    print(f"  {seconds:.1f} s; {calls} calls, the longest {longest:.2f} s; term {term:.0f}")
    for region in cluster.nodes:
        store = sum(file.stat().st_size for file in (cluster.directory / region / "data" / "store").rglob("*"))
        memory = metric(cluster, region, "process_resident_memory_bytes")
        print(f"  {region}: store {store / MIB:.0f} MiB, memory {memory / MIB:.0f} MiB", flush=True)


def main() -> None:
    count = int(sys.argv[2]) if len(sys.argv) > 2 else 100_000
    with Installed(sys.argv[1], HOSTS) as cluster:
        cluster.start(*HOSTS)
        key = create(connect(cluster, US), 0)
        settle(cluster)
        with step(cluster, f"create {count} keys in three Regions", key, *HOSTS):
            keys = for_each(cluster, US, range(count - 1 - count // 50), create)
            keys += create_while_planning(cluster, count // 50)
        with step(cluster, f"rotate {count // 10}", key, *HOSTS):
            for_each(cluster, US, keys[: count // 10], lambda it, key: ask(it, "RotateKeyOnDemand", KeyId=key))
        samples = for_each(
            cluster, US, keys[:: max(1, count // 1000)], lambda it, key: ask(it, "Encrypt", KeyId=key, Plaintext="AA==")
        )
        with step(cluster, f"kill {AP}, and start it", key, US, EU):
            cluster.stop(AP, signal.SIGKILL)
            start(cluster, AP)
        with step(cluster, f"kill {US}, and move its keys away", key, EU, AP):
            cluster.stop(US, signal.SIGKILL)
            promote(cluster, "--from", US)
        with step(cluster, f"start {US}, and move its keys back", key, EU, AP):
            start(cluster, US)
            promote(cluster, "--back-to", US)
        with step(cluster, f"{AP} returns with an empty disk", key, US, EU):
            cluster.stop(AP, signal.SIGKILL)
            shutil.rmtree(cluster.directory / AP / "data")
            start(cluster, AP)
        for region in HOSTS:
            with step(cluster, f"restart {region}", key, *(other for other in HOSTS if other != region)):
                cluster.stop(region)
                start(cluster, region)
        for region in HOSTS:
            opened = for_each(
                cluster, region, samples, lambda it, sealed: ask(it, "Decrypt", CiphertextBlob=sealed["CiphertextBlob"])
            )
            equal({answer["Plaintext"] for answer in opened}, {"AA=="})
        print(cluster.run("status"))


if __name__ == "__main__":
    alone("benchmarks.real_size")
    main()
