"""Runs `docs/quick-start.md` with nothing that only Linux has.

Usage: `meridian dev -- python -m acceptance.development_tour`.
"""

import os
import sys
import tempfile

from harness.checks import claim, run
from harness.tour import follow_tour


@claim
def the_tour_works_on_the_cluster_of_the_environment() -> None:
    with tempfile.TemporaryDirectory() as directory:
        follow_tour("set -o pipefail\n", directory, dict(os.environ))


if __name__ == "__main__":
    sys.exit(run("the tour on a development cluster"))
