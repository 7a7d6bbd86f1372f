"""rsyslog, as another user, gets each record once from the mirror: `python -m standby.shipper MERIDIAN`."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from harness import page
from harness.checks import claim, equal, eventually, holds, run
from harness.installed import Installed
from harness.regions import US

from .tools import ROOT, call

MIRROR_USER, SHIPPER_USER = 64001, 64002
DAY_SECONDS = 86_400


def start_mirror() -> subprocess.Popen[bytes]:
    command = [work / "meridian", "audit", "mirror", "--cluster", work / "reader", "--to", work / "mirror"]
    return subprocess.Popen(command, user=MIRROR_USER, group=MIRROR_USER, extra_groups=[], umask=0o027)


def set_clock(seconds: float) -> None:
    (work / "offset.new").write_text(f"+{int(seconds)}")
    (work / "offset.new").replace(work / "offset")


def shipped() -> list[str]:
    file = work / "shipper/out"
    return file.read_text().splitlines() if file.exists() else []


def add_records(is_shipped: bool = True) -> None:
    """Each read of the log has a record."""
    for _ in range(3):
        last = json.loads(cluster.run("audit", "tail", "--count=1", "--output=json"))[0]["eventID"]
    if is_shipped:
        eventually("the shipper has the record", lambda: any(last in line for line in shipped()))


@claim
def each_record_is_shipped_once_across_midnight_restarts_and_kills() -> None:
    mirror = start_mirror()
    add_records(is_shipped=False)
    (settings,) = (block for block in page.blocks(ROOT / "docs/audit.md", "text") if "imfile" in block)
    settings = settings.replace("/var/lib/meridian-mirror", str(work / "mirror"))
    settings = settings.replace("/var/log/meridian-audit.jsonl", str(work / "shipper/out"))
    (work / "rsyslog.conf").write_text(f'global(workDirectory="{work}/shipper")\n{settings}')
    command = ["rsyslogd", "-n", "-iNONE", "-f", work / "rsyslog.conf"]
    subprocess.Popen(command, user=SHIPPER_USER, group=SHIPPER_USER, extra_groups=[MIRROR_USER])
    add_records()
    set_clock(DAY_SECONDS)
    add_records()
    for day in (1, 2):
        mirror.kill()
        mirror.wait()
        add_records(is_shipped=False)
        # The second time, the mirror misses a midnight, and the Region compresses the day meanwhile.
        set_clock(day * DAY_SECONDS)
        add_records(is_shipped=False)
        cluster.stop(US)
        start_region()
        mirror = start_mirror()
        add_records()
    days = sorted((cluster.directory / US / "data/audit").glob("audit-*.jsonl*"))
    holds(len(days) >= 3 and any(day.suffix == ".zst" for day in days), f"the Region's files: {days}")
    time.sleep(2)
    by_sequence = sorted(shipped(), key=lambda line: json.loads(line)["meridian"]["chain"]["sequence"])
    equal(by_sequence, call("zstdcat", "--force", *days).splitlines())
    equal([folder.name.partition("-")[0] for folder in (work / "mirror" / US).iterdir()], ["0001"])
    outsider = subprocess.run(
        ["ls", work / "mirror"], user=SHIPPER_USER, group=SHIPPER_USER, extra_groups=[], capture_output=True
    )
    holds(outsider.returncode != 0, "only the group reads the mirror")


def start_region() -> None:
    before = dict(os.environ)
    library = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"))
    os.environ.update(LD_PRELOAD=str(library), FAKETIME_TIMESTAMP_FILE=str(work / "offset"))
    os.environ.update(FAKETIME_NO_CACHE="1", FAKETIME_DONT_FAKE_MONOTONIC="1")
    cluster.start(US)
    os.environ.clear()
    os.environ.update(before)


call("ip", "link", "set", "lo", "up")
with Installed(sys.argv[1], {US: "127.0.0.2"}) as cluster:
    work = Path(cluster.work.name)
    work.chmod(0o755)
    call("install", sys.argv[1], work / "meridian")
    set_clock(0)
    start_region()
    cluster.run("operator", "create", "audit-mirror", "--rights=read", f"--out={work}/reader")
    call("chown", "--recursive", MIRROR_USER, work / "reader")
    for folder, user in (("mirror", MIRROR_USER), ("shipper", SHIPPER_USER)):
        call("install", "-d", "-m", "0750", "-o", user, "-g", user, work / folder)
    sys.exit(run(call("rsyslogd", "-v").splitlines()[0]))
