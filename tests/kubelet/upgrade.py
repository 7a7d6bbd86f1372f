"""Upgrades three Regions from the program and the chart of 0.6, while the application calls."""

import re
import sys

from harness.checks import claim, equal, holds
from harness.regions import US
from packages.tools import ROOT

from . import images, installation, judge, node
from .installation import REGIONS, until_healthy
from .judge import runbook
from .manual import RUNBOOKS, execute, follow, printed, step
from .node import HOME, shell


def image(region: str) -> str:
    return node.get(region, "pod/meridian-0")["spec"]["containers"][0]["image"]


def levels() -> list[tuple[int, int]]:
    """Returns the format level that each Region reads, and the one in force."""
    table = shell("meridian upgrade status --cluster prod")
    rows = re.findall(rf"^(?:{'|'.join(REGIONS)}) .* (\d+) +(\d+)$", table, re.MULTILINE)
    return [(int(readable), int(in_force)) for readable, in_force in rows]


@claim
def the_former_release_serves_the_application() -> None:
    node.use_programs(images.FORMER_PROGRAMS)
    installation.prepare()
    images.extract_former(HOME, "deploy/helm")
    # The former `init` creates no key pair.
    shell("meridian backup keygen --out backup-keys")
    recipient = "--backup-recipient backup-keys/recipient.pub"
    execute(printed(RUNBOOKS, "meridian init").replace("--containers", f"--containers {recipient}"), "")
    tag = f"image.tag={images.FORMER_TAG}"
    execute(printed(RUNBOOKS, "install meridian deploy").replace("region=$region", f"region=$region,{tag}"), "")
    installation.point_names()
    until_healthy()
    installation.create_role_and_key()
    equal(levels(), [(11, 11)] * 3)

    shell(f"rm -r deploy; ln -s {ROOT}/deploy deploy")
    node.use_programs(images.PRESENT_PROGRAMS)
    node.variables["VERSION"] = images.VERSION
    judge.start()


@runbook
def a_region_is_upgraded_and_rolled_back() -> None:
    step("dpkg --install", US)
    until_healthy()
    equal(image(US), f"{images.REPOSITORY}:{images.VERSION}")

    step("the former program", US)
    equal(image(US), f"{images.REPOSITORY}:{images.FORMER_TAG}")


@runbook
def all_regions_are_upgraded_one_after_the_other() -> None:
    for region in REGIONS:
        step("dpkg --install", region)
        follow("upgrades.md", "meridian upgrade status")

    follow("upgrades.md", "meridian upgrade finish")
    finished = levels()
    equal(len(finished), 3)
    holds(all(readable == in_force > 11 for readable, in_force in finished), f"the levels are {finished}")


if __name__ == "__main__":
    sys.exit(installation.run_part("an upgrade in Kubernetes"))
