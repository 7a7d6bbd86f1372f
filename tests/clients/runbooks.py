"""Runs the commands of `docs/operations.md` and `docs/backups.md`: `python -m runbooks MERIDIAN`. None may fail.

Each runbook gets a new development cluster, because most of them begin with a failure.
"""

import os
import sys
from pathlib import Path

from harness.alone import alone
from harness.checks import claim, run
from harness.cluster import Cluster
from harness.page import follow, sections

DOCS = Path(__file__).resolve().parents[2] / "docs"
OPERATIONS, BACKUPS = DOCS / "operations.md", DOCS / "backups.md"
# The default of the commands on the page.
PORT = 8700
# Far more than the commands of a section need, also on a busy machine.
SECTION_SECONDS = 300


@claim
def the_commands_of_each_runbook_print_what_it_shows():
    for page, section in [*((OPERATIONS, section) for section in sections(OPERATIONS)), (BACKUPS, None)]:
        print(f"   {section or page.name}", flush=True)
        with Cluster(BINARY, base=PORT) as cluster:
            tools = [Path(sys.executable).parent, Path(BINARY).absolute().parent, os.environ["PATH"]]
            work = cluster.work.name
            environment = {"PATH": ":".join(map(str, tools)), "HOME": work, "TMPDIR": work}
            follow(page, work, environment, SECTION_SECONDS, section, talkative=True)


if __name__ == "__main__":
    alone("runbooks")
    BINARY = sys.argv[1]
    sys.exit(run(f"the runbooks, {BINARY}"))
