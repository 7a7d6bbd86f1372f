"""Runs `docs/quick-start.md` against a cluster that is not a development cluster."""

import re
import shlex
import subprocess
from pathlib import Path

from .checks import about, equal, holds
from .page import FAILED, SEPARATOR, steps

PAGE = Path(__file__).resolve().parents[2] / "docs/quick-start.md"
# Far more than the commands need, also on a busy machine.
TOUR_SECONDS = 600


def follow_tour(prelude: str, directory: str | Path, environment: dict[str, str]) -> None:
    """Runs the tour after `prelude`. IDs and times differ from the page, so it compares exit codes and plaintexts."""
    tour = [step for step in steps(PAGE) if not step.is_block]
    script = prelude + "".join(f"{step.script()}[ $? = 0 ] || printf {shlex.quote(FAILED)}\n" for step in tour)
    options = {"cwd": directory, "env": environment, "timeout": TOUR_SECONDS, "text": True, "stdin": subprocess.DEVNULL}
    printed = subprocess.run(["bash", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)
    for step, output in zip(tour, printed.stdout.split(SEPARATOR)[1:], strict=True):
        with about(f"{step.command}\n{output}"):
            shown = "\n".join(step.output)
            error = re.search(r"^(An error occurred \(\w+\)|meridian: .*)", shown, re.MULTILINE)
            equal(FAILED in output, error is not None, "whether the command fails")
            if error or "--query Plaintext" in step.command:
                holds((error[0] if error else shown) in output, f"the page shows {shown}")
