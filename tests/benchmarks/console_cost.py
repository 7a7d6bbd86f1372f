"""Measures pages and nodes with 100 keys and with many: `python -m benchmarks.console_cost MERIDIAN [KEYS]`.

It fails only if a request does.
"""

import json
import os
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from acceptance.console import scene
from benchmarks.targets import beside_target
from harness.alone import alone
from harness.checks import eventually
from harness.installed import Installed
from harness.regions import EU, REGIONS, US, create

FEW = 100
# One of this many further keys is a multi-Region key. Those take far longer to create.
SHARED_EVERY = 4
RELOADS = 21
# The pause of console.js.
PAUSE_SECONDS = 0.5
# A page's time with many keys, as a multiple of that with few.
SLOWDOWN_TARGET = 3
LOAD_TARGET_PERCENT = 1


def node_seconds(cluster: Installed) -> list[float]:
    """Returns the CPU time of each node."""
    fields = (Path(f"/proc/{node.pid}/stat").read_text().rsplit(")", 1)[1].split() for node in cluster.nodes.values())
    return [(int(field[11]) + int(field[12])) / os.sysconf("SC_CLK_TCK") for field in fields]


def watch(cluster: Installed, console: scene.Console, pages: list[str | None]) -> tuple[list[float], list[float]]:
    """Keeps each page open for a while. Returns its median time in ms, and the nodes' load in % of a core."""
    medians, before, began = [], node_seconds(cluster), time.monotonic()
    for page in pages:
        times = []
        for _ in range(RELOADS):
            start = time.perf_counter()
            if page is not None:
                console.request(page)
            times.append((time.perf_counter() - start) * 1000)
            time.sleep(PAUSE_SECONDS)
        medians.append(statistics.median(times))
    length = time.monotonic() - began
    return medians, [(after - was) / length * 100 for was, after in zip(before, node_seconds(cluster), strict=True)]


def measure(cluster: Installed, pages: list[str], keys: int) -> list[float]:
    eventually(
        "the Regions are idle",
        lambda: all(
            it["pending_steps"] == 0 for it in json.loads(cluster.run("status", "--output", "json"))["regions"]
        ),
        600,
    )
    with scene.started(cluster.binary, "--cluster", cluster.file) as console:
        cookie = console.request(console.link.removeprefix(console.base)).headers["Set-Cookie"]
        console.cookie = cookie.split(";")[0]
        _, idle = watch(cluster, console, [None] * 3)
        medians, busy = watch(cluster, console, pages)
    cost = max(with_console - without for without, with_console in zip(idle, busy, strict=True))
    load = beside_target(cost, LOAD_TARGET_PERCENT, "% of a core", decimals=2)
    print(f"{keys} keys: an open console costs a node at most {load}", flush=True)
    return medians


if __name__ == "__main__":
    alone("benchmarks.console_cost")
    many = int(sys.argv[2]) if len(sys.argv) > 2 else 100_000
    with Installed(sys.argv[1], scene.HOSTS) as cluster:
        for region in REGIONS:
            cluster.configure(region, f"quotas.keys_per_account = {many}")
        cluster.start(*REGIONS)
        kms = {region: cluster.kms(region) for region in (US, EU)}
        key = scene.shared_keys(kms, FEW)[0]
        pages = [
            "",
            f"region?name={US}",
            f"move?from={US}",
            "keys",
            "keys?tag=none",
            f"key?id={key}",
            "access",
            "audit",
        ]
        few = measure(cluster, pages, FEW)
        shared = scene.shared_keys(kms, (many - FEW) // SHARED_EVERY)
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(lambda _: create(kms[US]), range(many - FEW - len(shared))))
        times = list(zip(pages, few, measure(cluster, pages, many), strict=True))
    for page, short, long in times:
        slowdown = beside_target(long / short, SLOWDOWN_TARGET, "times")
        print(f"/{page[:24]:24} {short:6.1f} ms {long:6.1f} ms  {slowdown}")
