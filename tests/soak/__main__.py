"""Runs mixed traffic on small volumes, with a mirror and a failover: `python -m soak MERIDIAN`. Needs wrk.

MERIDIAN_SOAK_MINUTES (30) and MERIDIAN_SOAK_RATE (3200 requests a second) set the load. MERIDIAN_SOAK_KEEP names a new
directory that keeps the audit archive and the cluster's files for later searches.
"""

import os
import shutil
import signal
import subprocess
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError

from harness.alone import alone
from harness.checks import eventually
from harness.company import HOSTS, Company
from harness.installed import Installed
from harness.load import metric
from harness.regions import AP, EU, US

from .gauges import MIB, Gauges
from .traffic import Load, Traffic

SECONDS = float(os.environ.get("MERIDIAN_SOAK_MINUTES", "30")) * 60
RATE = int(os.environ.get("MERIDIAN_SOAK_RATE", "3200"))
KEEP = os.environ.get("MERIDIAN_SOAK_KEEP")

MIRROR = "mirror"
VOLUME_MIB = {US: 1024, EU: 256, AP: 256, MIRROR: 1024}
# The default load reaches the limits of the busy Region and the mirror in the first half of the run.
KEEP_MIB = {US: 256, EU: 16, AP: 16, MIRROR: 128}
ROUND_SECONDS = max(2, min(20, int(SECONDS / 15)))
# The requests that the busy Region must serve: five million by default. It is away for three rounds, and the pauses
# between rounds get a tenth of the time.
GOAL = int((SECONDS - 3 * ROUND_SECONDS) * RATE * 0.9)
# A slow machine gets this much more time to reach the goal.
OVERTIME_SHARE = 0.2
CONNECTIONS = 64
VERIFY_SECONDS = 1800


class Soak:
    def __init__(self, cluster: Installed, cleanup: ExitStack) -> None:
        self.cluster = cluster
        self.problems: list[str] = []
        self.served: Counter[str] = Counter()
        self.forged = 0
        self.p99_ms: list[float] = []

        work = Path(cluster.work.name)
        self.archive = Path(KEEP or work).absolute() / "archive"
        self.archive.mkdir(parents=True)
        self.mirror_archive = work / "mirror-archive"
        self.volumes = {region: cluster.directory / region / "data" for region in HOSTS} | {MIRROR: work / MIRROR}
        for name, volume in self.volumes.items():
            mount(volume, VOLUME_MIB[name], cleanup)

        for region in HOSTS:
            cluster.configure(region, f"[audit]\narchive_to = '{self.archive}'\nkeep_bytes = {KEEP_MIB[region] * MIB}")
        cluster.start(*HOSTS)
        self.mirror = self._start_mirror(work)
        cleanup.callback(self.mirror.kill)

        self.traffic = Traffic(Company(cluster))
        self.gauges = Gauges(self.volumes, self._pid_of)
        self.started = time.monotonic()

    def _start_mirror(self, work: Path) -> subprocess.Popen[bytes]:
        self.mirror_archive.mkdir()
        command = [self.cluster.binary, "audit", "mirror", "--cluster", self.cluster.file]
        command += ["--to", str(self.volumes[MIRROR] / "copies"), "--compress-after", "5s"]
        command += ["--archive-to", str(self.mirror_archive), "--keep-bytes", str(KEEP_MIB[MIRROR] * MIB)]
        with open(work / "mirror.log", "w") as log:
            return subprocess.Popen(command, stdout=log, stderr=log)

    def _pid_of(self, name: str) -> int | None:
        process = self.mirror if name == MIRROR else self.cluster.nodes.get(name)
        return process.pid if process else None

    def elapsed(self) -> float:
        return time.monotonic() - self.started

    def problem(self, text: str) -> None:
        self.problems.append(f"at {self.elapsed():.0f} s: {text}")
        print(f"PROBLEM {self.problems[-1]}", flush=True)

    def run(self) -> None:
        while self.elapsed() < SECONDS / 2 - ROUND_SECONDS:
            self.round(US, self.change)

        self.round(EU, self.fail_over)
        self.round(EU, lambda: self.change(EU))
        self.round(EU, self.fail_back)

        while self.elapsed() < SECONDS * (1 + OVERTIME_SHARE if self.served[US] < GOAL else 1):
            self.round(US, self.change)
        if self.served[US] < GOAL:
            self.problem(f"{US} has served {self.served[US]:,} requests instead of {GOAL:,}")

    def round(self, region: str, meanwhile: Callable[[], None]) -> None:
        """Sends the load to a Region, and one in a hundred requests with a wrong secret."""
        valid = Load(region, self.traffic.valid(region), RATE, CONNECTIONS, ROUND_SECONDS)
        forged = Load(region, self.traffic.forged(region), max(1, RATE // 100), 2, ROUND_SECONDS)
        meanwhile()

        outcome = valid.outcome()
        self.served[region] += outcome.answered - outcome.refused
        self.p99_ms.append(outcome.p99_ms)
        if outcome.refused or outcome.unanswered or not outcome.answered:
            self.problem(f"{region} has not served every valid request: {outcome}")

        outcome = forged.outcome()
        self.forged += outcome.refused
        if outcome.refused != outcome.answered:
            self.problem(f"{region} has accepted a wrong secret: {outcome}")

        figures = ", ".join(self.gauges.latest(name) for name in self.volumes)
        progress = f"{self.elapsed():5.0f} s {self.served.total():10,} requests, p99 {self.p99_ms[-1]:4.0f} ms"
        print(f"{progress}; memory/disk in MiB: {figures}", flush=True)

    def change(self, primary: str = US) -> None:
        try:
            self.traffic.change(primary, list(self.cluster.nodes))
        except (BotoCoreError, ClientError) as error:
            self.problem(f"a change has failed: {error}")

    def fail_over(self) -> None:
        # The load is running by then.
        time.sleep(1)
        self.cluster.stop(US, signal.SIGKILL)
        self.command("promote", "--from", US, "--to", EU, "--yes")

    def fail_back(self) -> None:
        self.cluster.start(US)
        eventually("the cluster is healthy", lambda: self.attempt("status").returncode == 0)
        self.command("promote", "--back-to", US, "--yes")

    def attempt(self, *arguments: str, is_offline: bool = False) -> subprocess.CompletedProcess[str]:
        command = [self.cluster.binary, *arguments, *([] if is_offline else ["--cluster", self.cluster.file])]
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=VERIFY_SECONDS, check=False
        )

    def command(self, *arguments: str, is_offline: bool = False) -> None:
        """Runs an operator's command that must succeed, and prints the end of its output."""
        started = time.monotonic()
        done = self.attempt(*arguments, is_offline=is_offline)
        print(f"$ meridian {' '.join(arguments)}: exit code {done.returncode} after {time.monotonic() - started:.1f} s")
        for line in (done.stdout + done.stderr).splitlines()[-20:]:
            print(f"    {line[:200]}", flush=True)
        if done.returncode:
            self.problem(f"`meridian {' '.join(arguments)}` has failed")

    def report(self) -> None:
        self.gauges.stop()
        served = ", ".join(f"{count:,} in {region}" for region, count in self.served.items())
        print(f"\nServed in {self.elapsed():.0f} s: {served}. Refused for a wrong secret: {self.forged:,}.")
        if self.p99_ms:
            ordered = sorted(self.p99_ms)
            print(f"99th percentile of a round: median {ordered[len(ordered) // 2]:.1f} ms, worst {ordered[-1]:.1f} ms")
        self.gauges.report()
        self.problems += self.gauges.problems()

    def verify(self) -> None:
        self.command("status")
        self.command(
            "audit", "verify", "--archive", str(self.archive), "--mirror", str(self.volumes[MIRROR] / "copies")
        )
        if any(self.mirror_archive.rglob("audit-*")):
            self.command("audit", "verify", "--mirror", str(self.mirror_archive), is_offline=True)

    def check_mirror(self) -> None:
        for region in HOSTS:
            eventually(
                f"the mirror has the whole log of {region}",
                lambda region=region: 0 <= metric(self.cluster, region, "meridian_audit_mirror_lag_seconds") < 10,
            )

    def measure_log(self) -> None:
        """Stops the nodes, and prints the size of a record in the busy Region's closed segments."""
        records = int(metric(self.cluster, US, "meridian_audit_sequence"))
        if records < self.served[US]:
            self.problem(f"the log of {US} has {records:,} records for {self.served[US]:,} requests")
        for region in list(self.cluster.nodes):
            self.cluster.stop(region)

        archived = list(self.archive.rglob(f"audit-{US}-*"))
        files = [*archived, *(self.volumes[US] / "audit").glob(f"audit-{US}-*")]
        plain = sum(file.read_bytes().count(b"\n") for file in files if file.suffix == ".jsonl")
        stored = sum(file.stat().st_size for file in files if file.suffix not in (".jsonl", ".part"))
        print(f"The log of {US} has {records:,} records. {plain:,} are plain, and {len(archived)} files are archived.")
        if records > plain:
            print(f"A stored record takes {stored / (records - plain):.1f} bytes (target: 140).")

    def keep(self) -> None:
        """Shows the ends of the logs after a problem, and saves the files that a search needs."""
        logs = [*self.cluster.directory.glob("*/node.log"), Path(self.cluster.work.name, "mirror.log")]
        for log in logs if self.problems else []:
            print(f"---- {log}\n{log.read_text(errors='replace')[-3000:]}")
        if KEEP:
            shutil.copytree(self.cluster.directory, Path(KEEP, "cluster"))
            print(f"To search the log: meridian audit search --data-dir {Path(KEEP, 'cluster', US, 'data')}")


def mount(directory: Path, mib: int, cleanup: ExitStack) -> None:
    directory.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mib}m,mode=700", "soak", directory], check=True)
    cleanup.callback(subprocess.run, ["umount", "--lazy", directory], check=False)


def main(binary: str) -> int:
    with Installed(binary, HOSTS, "soak") as cluster, ExitStack() as cleanup:
        soak = Soak(cluster, cleanup)
        # A run takes long, so a step that fails must not hide the figures of the others.
        for step in (soak.run, soak.report, soak.check_mirror, soak.verify, soak.measure_log, soak.keep):
            try:
                step()
            except Exception:
                soak.problem(traceback.format_exc())

    print("\nFAILED" if soak.problems else "\nThe soak test has passed.", *soak.problems, sep="\n")
    return int(bool(soak.problems))


if __name__ == "__main__":
    alone("soak")
    sys.exit(main(os.path.abspath(sys.argv[1])))
