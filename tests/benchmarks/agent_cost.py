"""Measures `meridian agent` beside direct calls.

Usage: `python -m benchmarks.agent_cost MERIDIAN`. It fails only if a call does.
"""

import re
import signal
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from harness.agent import Agent, frozen
from harness.alone import alone
from harness.checks import equal
from harness.installed import Installed
from harness.load import connect
from harness.regions import AP, EU, US, create, replicate
from harness.signed import Connection

HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
CALLS = 2000
CLIENTS = 16
# Each client's pause between two calls during a fault.
PAUSE_SECONDS = 0.05
FAULT_SECONDS = 4


def milliseconds(connection: Connection, key: str) -> float:
    started = time.perf_counter()
    answer = connection.send("Encrypt", {"KeyId": key, "Plaintext": "A" * 44})
    elapsed = time.perf_counter() - started
    equal(answer.status, 200, repr(answer))
    return elapsed * 1000


def compare(title: str, direct: Connection, through: Connection, key: str) -> None:
    pairs = [(milliseconds(direct, key), milliseconds(through, key)) for _ in range(CALLS)]
    without, behind = (statistics.median(times) for times in zip(*pairs, strict=True))
    print(f"{title}: median {without:.3f} ms direct, {behind:.3f} ms through the agent, ", end="")
    print(f"{behind - without:.3f} ms more (target: 0.3)")


def during(title: str, fault: Callable[[], object], agent: Agent, key: str) -> None:
    """Starts a fault while clients call, and prints their longest waits."""
    begins = time.monotonic() + 1

    def client(_: int) -> list[tuple[float, float]]:
        connection, calls = Connection(agent.url, US, agent.cluster.credentials()), []
        while (since := time.monotonic() - begins) < FAULT_SECONDS:
            calls.append((since, milliseconds(connection, key)))
            time.sleep(PAUSE_SECONDS)
        return calls

    with ThreadPoolExecutor(CLIENTS) as pool:
        results = pool.map(client, range(CLIENTS))
        time.sleep(max(0, begins - time.monotonic()))
        fault()
        calls = [call for result in results for call in result]
    longest, later = (max(wait for since, wait in calls if since > start) for start in (-1, 1.2))
    print(f"{title}: {len(calls)} calls, none failed, longest {longest:.0f} ms (target: 1200), later {later:.0f} ms")


def main(binary: str) -> None:
    with Installed(binary, HOSTS) as cluster:
        cluster.start(*HOSTS)
        key = create(cluster.kms(US), MultiRegion=True)
        replicate(cluster.kms(US), cluster.kms(EU), key)
        with Agent(cluster) as agent:
            agent.await_usable(*HOSTS)
            compare("own Region", connect(cluster, US), Connection(agent.url, US, cluster.credentials()), key)
            with ExitStack() as faults:
                during("frozen", lambda: faults.enter_context(frozen(cluster, US)), agent, key)
            agent.await_usable(US)
            during("killed", lambda: cluster.stop(US, signal.SIGKILL), agent, key)
            compare("failover", connect(cluster, EU), Connection(agent.url, US, cluster.credentials()), key)
            status = Path(f"/proc/{agent.process.pid}/status").read_text()
            peak, own = (int(re.search(rf"{name}:\s+(\d+)", status)[1]) / 1024 for name in ("VmHWM", "RssAnon"))
            print(f"memory: at most {peak:.1f} MiB resident (target: 30), {own:.1f} MiB without the program's file")


if __name__ == "__main__":
    alone("benchmarks.agent_cost")
    main(sys.argv[1])
