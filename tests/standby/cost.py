"""Measures the mirror, and deletes the disk under load: `python -m standby.cost MERIDIAN`."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from harness.checks import claim, eventually, holds, run
from harness.installed import Installed
from harness.load import metric
from harness.regions import US

from .tools import call

RATE, SECONDS = int(os.environ.get("MERIDIAN_RATE", "5000")), int(os.environ.get("MERIDIAN_SECONDS", "30"))
LOSS_SECONDS_MAX = 10


def processor_seconds(process: int) -> float:
    fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def records() -> int:
    return int(metric(cluster, US, "meridian_audit_sequence"))


def load() -> subprocess.Popen[bytes]:
    command = ["bench", f"--config={cluster.directory / US}/node.toml", f"--rate={RATE}", f"--duration={SECONDS}s"]
    return subprocess.Popen([cluster.binary, *command], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


@claim
def the_mirror_keeps_up() -> None:
    eventually("the mirror reports", lambda: metric(cluster, US, "meridian_audit_mirror_lag_seconds") >= 0)
    first, used, bench, lag = records(), processor_seconds(mirror.pid), load(), 0.0
    while bench.poll() is None:
        time.sleep(1)
        lag = max(lag, metric(cluster, US, "meridian_audit_mirror_lag_seconds"))
    count, used = records() - first, processor_seconds(mirror.pid) - used
    holds(count > RATE * SECONDS / 2, f"the Region wrote only {count} records")
    print(f"        {count} records, {used / count * 1e6:.1f} µs each: {used / count * RATE:.1%} of a core at {RATE}/s")
    holds(lag < LOSS_SECONDS_MAX, f"the mirror's reports were {lag:.1f} s behind")


@claim
def a_disk_that_is_lost_under_load_takes_only_the_last_moment() -> None:
    first, bench = records(), load()
    eventually("the load runs", lambda: records() > first + RATE or time.sleep(0.2))
    cluster.stop(US, signal.SIGKILL)
    bench.kill()
    data = cluster.directory / US / "data"
    last = json.loads(call(cluster.binary, "audit", "tail", "--count=1", f"--data-dir={data}", "--output=json"))[0]
    shutil.rmtree(data)
    mirror.terminate()
    holds(mirror.wait(10) == 0, "the mirror stops")
    (copy,) = json.loads(call(cluster.binary, "audit", "verify", f"--mirror={copies}", "--output=json"))
    lost = (last["meridian"]["timeMillis"] - copy["mirror"]["last_time_ms"]) / 1000
    print(f"        lost: {last['meridian']['chain']['sequence'] - copy['last']['sequence']} records of {lost:.2f} s")
    holds(lost < LOSS_SECONDS_MAX, f"the mirror lacks {lost} s")


call("ip", "link", "set", "lo", "up")
with Installed(sys.argv[1], {US: "127.0.0.2"}) as cluster:
    cluster.start(US)
    copies = Path(cluster.work.name) / "mirror"
    mirror = subprocess.Popen([cluster.binary, "audit", "mirror", f"--cluster={cluster.file}", f"--to={copies}"])
    sys.exit(run(f"the audit mirror at {RATE} requests a second"))
