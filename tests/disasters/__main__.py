"""Runs the disasters of some seeds, each on a cluster of its own. `tests/README.md` describes the settings."""

import argparse
import itertools
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from pathlib import Path

from harness.alone import alone
from harness.checks import Difference
from harness.cluster import output_of

from . import released
from .run import Run
from .site import Site
from .steps import DISASTERS, delete_disks, draw_disasters, restart_all

LOG_LINES = 8


def settings() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m disasters", description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--seeds", default="1-10", help="such as 7,100-200; odd ones have backup.self_restore")
    parser.add_argument("--minutes", type=float, help="run the following seeds too, until this time has passed")
    parser.add_argument("--disasters", type=int, default=4, help="how many happen in each run")
    parser.add_argument("--only", action="append", default=[], choices=[kind.__name__ for kind in DISASTERS])
    parser.add_argument("--rounds", type=int, help="instead, delete so many disks, with backup.self_restore")
    parser.add_argument("--keep", type=Path, help="copy the files of a failed run into this directory")
    parser.add_argument("--verbose", action="store_true", help="print each step when it begins")
    return parser.parse_args()


def seeds(given: argparse.Namespace) -> Iterator[int]:
    ranges = [part.split("-") for part in given.seeds.split(",")]
    listed = [seed for bounds in ranges for seed in range(int(bounds[0]), int(bounds[-1]) + 1)]
    if given.minutes is None:
        return iter(listed)
    end = time.monotonic() + given.minutes * 60
    endless = itertools.chain(listed, itertools.count(max(listed) + 1))
    return itertools.takewhile(lambda _: time.monotonic() < end, endless)


def passes(given: argparse.Namespace, keys: Path, seed: int) -> bool:
    self_restore, is_grown = given.rounds is not None or seed % 2 == 1, seed % 4 >= 2
    is_released = seed % 10 == 0 and given.rounds is None
    if is_released:
        keys, is_grown = released.unpack(keys.with_name(str(seed))), False
    with Site(given.binary, keys, self_restore, is_grown, released.CLUSTER_ID if is_released else "disasters") as site:
        run = Run(site, seed, given.verbose)
        title = f"seed {seed}, self_restore {'on' if self_restore else 'off'}{', grown' if is_grown else ''}"
        title += ", from 0.2" if is_released else ""
        try:
            (released.found if is_released else Site.found)(site)
            with run.traffic.running():
                run.traffic.await_changes(run.traffic.directory, 1)
                if is_released:
                    released.lose_disk_after_migration(run)
                if given.rounds is None:
                    draw_disasters(run, given.disasters, given.only)
                else:
                    delete_disks(run, given.rounds)
                restart_all(run)
                if is_released:
                    released.check_ciphertexts(site)
        except Exception as error:
            print(f"FAILED  {title}", *run.steps, sep="\n")
            print(error if isinstance(error, Difference) else traceback.format_exc())
            explain(given, site, seed)
            return False
        changes = sum(client.acknowledged for client in run.traffic.clients)
        disasters = [step.split()[3] for step in run.steps if "==" in step and given.rounds is None]
        print(f"ok      {title}, {changes} acknowledged changes, {site.now():.0f} s", *disasters, flush=True)
        return True


def explain(given: argparse.Namespace, site: Site, seed: int) -> None:
    """Prints the last warnings of the nodes and how to repeat the run, and keeps its files."""
    for log in sorted(site.directory.glob("*/node.log")):
        lines = log.read_text(errors="replace").splitlines()
        print(f"-- {log.parent.name}", *[line[:300] for line in lines if '"INFO"' not in line][-LOG_LINES:], sep="\n")
    options = f"--rounds {given.rounds}" if given.rounds else f"--disasters {given.disasters}"
    options += "".join(f" --only {name}" for name in given.only)
    print(f"repeat with MERIDIAN_DISASTERS='--seeds {seed} {options}' .ci/run disasters", flush=True)
    if given.keep:
        for region in list(site.nodes):
            site.stop(region, signal.SIGKILL)
        shutil.copytree(site.work.name, given.keep / str(seed), dirs_exist_ok=True)
        shutil.copytree(site.keys, given.keep / str(seed) / "keys", dirs_exist_ok=True)


def main() -> int:
    given = settings()
    alone("disasters")
    with tempfile.TemporaryDirectory(prefix="meridian-disasters-") as work:
        keys = Path(work) / "keys"
        output_of(given.binary, "backup", "keygen", "--out", str(keys))
        results = {seed: passes(given, keys, seed) for seed in seeds(given)}
    failed = [str(seed) for seed, has_passed in results.items() if not has_passed]
    print(f"{len(results) - len(failed)} seeds passed, {len(failed)} failed", ",".join(failed))
    return 1 if failed or not results else 0


sys.exit(main())
