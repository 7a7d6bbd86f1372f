"""The image as a development cluster: the example of examples/container, as printed."""

import os
import sys
import tempfile
from pathlib import Path

from harness import page
from harness.checks import claim, run

from . import bases
from .sources import BUILD_SECONDS, BUILDER, CLONE, build_arguments
from .tools import PREFIX, attempt, install_compose

home = tempfile.TemporaryDirectory()


@claim
def a_program_in_another_container_uses_the_cluster_and_causes_faults() -> None:
    environment = os.environ | BUILDER | build_arguments() | {"COMPOSE_BAKE": "false"}
    environment |= {
        "COMPOSE_PROJECT_NAME": f"{PREFIX}-example",
        "APP_IMAGE": bases.with_packages(f"{PREFIX}/curl", "curl"),
    }
    environment["HOME"] = home.name
    install_compose(Path(home.name))
    try:
        page.follow(CLONE / "examples/README.md", CLONE, environment, BUILD_SECONDS, "In a container")
    finally:
        attempt("docker", "compose", "--file", CLONE / "examples/container/compose.yaml", "down", env=environment)
        for name in ["page.sh", "page.out", "compose.log"]:
            (CLONE / name).unlink(missing_ok=True)


if __name__ == "__main__":
    sys.exit(run("the image as a development cluster"))
