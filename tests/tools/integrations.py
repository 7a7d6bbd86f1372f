"""Runs `examples/tools.md` with Vault, cosign and sops, on a cluster from `meridian init`."""

import json
import os
import re
import signal
from pathlib import Path

from harness.checks import equal, holds
from harness.installed import Installed
from harness.page import text_of
from harness.regions import EU, US
from packages.tools import ROOT, call

from .shell import Page, production

PAGE = Page(ROOT / "examples/tools.md")
TOOLS = ("Vault", "cosign", "sops")


def run(binary: Path, _prefix: Path) -> None:
    with production(binary) as cluster:
        PAGE.follow("Create the keys")
        os.environ["AWS_CONFIG_FILE"] = str(cluster.directory / "aws.config")
        used = {tool: operations_of(tool, cluster, US) for tool in TOOLS}
        holds("attack-at-dawn" not in Path("secrets.yaml").read_text(), "sops has encrypted the file")
        cluster.nodes[US].send_signal(signal.SIGSTOP)
        behind_the_agent(cluster)
        cluster.stop(US, signal.SIGKILL)
        behind_the_agent(cluster)
        for tool in TOOLS:
            in_replica = operations_of(f"{tool} through a replica", cluster, EU)
            holds(in_replica, f"{tool} has called {EU}")
            equal(used[tool] | in_replica, named_actions(tool), f"the actions that {tool} needs")
        PAGE.follow("Vault's AWS secrets engine")
    PAGE.follow("Chaos-test Vault and sops")
    PAGE.check_complete()


def behind_the_agent(cluster: Installed) -> None:
    """Checks that the replica's Region has served each tool, and only after a failover."""
    records = records_of("Behind the agent", cluster, EU)
    # The agent's own checks serve no tool.
    records = [record for record in records if "failoverCheck" not in record.get("additionalEventData", {})]
    equal({record.get("additionalEventData", {}).get("failoverFrom") for record in records}, {US})
    served = {(it["eventName"], it["requestParameters"].get("keyId", "").rpartition("/")[2]) for it in records}
    holds({("Encrypt", "vault"), ("Sign", "cosign"), ("Decrypt", "sops")} <= served, f"each tool was served: {served}")


def operations_of(section: str, cluster: Installed, region: str) -> set[str]:
    return {record["eventName"] for record in records_of(section, cluster, region)}


def records_of(section: str, cluster: Installed, region: str) -> list[dict]:
    """Runs a section, and returns the administrator's records that it adds to a Region's audit log."""

    def records() -> list[dict]:
        search = ["audit", "search", "--data-dir", cluster.directory / region / "data", "--output", "json"]
        return json.loads(call(cluster.binary, *search, "--principal", "arn:aws:iam::111122223333:user/administrator"))

    before = len(records())
    PAGE.follow(section)
    return records()[before:]


def named_actions(section: str) -> set[str]:
    return set(re.findall(r"`kms:(\w+)`", text_of(PAGE.path, section)))
