"""Evaluates the alert rules on the metrics of a real cluster in several states: `python -m acceptance.alerts MERIDIAN`.

`MERIDIAN_PROMTOOL` is the path of promtool. It gets each scrape as series that keep their values for ten minutes.
"""

import functools
import json
import os
import re
import subprocess
import sys
import urllib.request
from collections.abc import Callable
from pathlib import Path

from harness.checks import claim, eventually, run
from harness.cluster import Cluster
from harness.regions import AP, EU, US

RULES = Path(__file__).resolve().parents[2] / "deploy" / "prometheus" / "meridian.rules.yml"
WITNESS = "eu-north-1"
# Offsets of the operations ports from the base port of a development cluster.
OPERATIONS = {US: 31, EU: 32, AP: 33, WITNESS: 34}
# The alerts that fire, each with its node and the Region that it is about.
FIRING = 'count by (alertname, instance, region) (ALERTS{alertstate="firing"})'

Alert = tuple[str, str, str]


@functools.cache
def is_in_rules(name: str) -> bool:
    """Returns whether a rule reads this gauge. Counters that keep their values have no rate, and only slow promtool."""
    return f"{name}{{" in RULES.read_text() and not name.endswith(("_total", "_bucket"))


def scrape(region: str, is_wanted: Callable[[str], bool]) -> list[dict[str, str]]:
    """Returns the series of a node as Prometheus stores them."""
    target = f'job="meridian",instance="{region}"'
    try:
        with urllib.request.urlopen(
            f"http://127.0.0.1:{cluster.base + OPERATIONS[region]}/metrics", timeout=10
        ) as page:
            text = page.read().decode() + "up 1\n"
    except OSError:
        text = "up 0\n"
    samples = re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text, re.MULTILINE)
    return [
        {"series": f"{name}{{{target},{labels}}}", "values": " ".join([value.replace("+Inf", "1e99")] * 11)}
        for name, labels, value in samples
        if is_wanted(name)
    ]


def difference(targets: list[str], expected: list[Alert]) -> str:
    """Returns promtool's report if other alerts fire than the expected ones."""
    labels = [zip(("alertname", "instance", "region"), alert, strict=True) for alert in expected]
    labels = [",".join(f'{name}="{value}"' for name, value in pairs if value) for pairs in labels]
    samples = [{"labels": f"{{{text}}}", "value": 1} for text in labels]
    test = {
        "interval": "1m",
        "input_series": [series for region in targets for series in scrape(region, is_in_rules)],
        "promql_expr_test": [{"expr": FIRING, "eval_time": "10m", "exp_samples": samples}],
    }
    file = Path(cluster.work.name) / "state.yml"
    # JSON is YAML.
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    command = [os.environ.get("MERIDIAN_PROMTOOL", "promtool"), "test", "rules", str(file)]
    tested = subprocess.run(command, capture_output=True, text=True, timeout=60)
    return tested.stdout + tested.stderr if tested.returncode else ""


def reaches(targets: list[str], expected: list[Alert]) -> None:
    """Waits until exactly these alerts fire."""
    reports = [""]

    def agrees() -> bool:
        reports.append(difference(targets, expected))
        return not reports[-1]

    try:
        eventually(f"exactly these alerts fire: {expected}", agrees)
    except AssertionError as error:
        error.add_note(reports[-1])
        raise


def unreachable(region: str, *observers: str) -> list[Alert]:
    return [("MeridianPeerUnreachable", observer, region) for observer in observers if observer != region]


@claim
def no_alert_fires_in_a_healthy_cluster_with_a_witness() -> None:
    cluster.run("region", "add", WITNESS, "--witness")
    reaches([US, EU, AP, WITNESS], [])


@claim
def a_leader_without_a_majority_is_no_leader() -> None:
    everyone = [US, EU, AP, WITNESS]
    cluster.run("chaos", "partition", "|".join(everyone))
    cut_off = [alert for region in everyone for alert in unreachable(region, *everyone)]
    cannot_commit = [("MeridianRegionUnhealthy", region, "") for region in everyone]
    reaches(everyone, [("MeridianNoLeader", "", ""), *cut_off, *cannot_commit])
    cluster.run("chaos", "heal")
    reaches(everyone, [])


@claim
def the_alerts_about_a_region_end_with_its_removal() -> None:
    cluster.run("chaos", "kill", AP)
    reaches([US, EU, AP, WITNESS], [("MeridianRegionDown", AP, ""), *unreachable(AP, US, EU, WITNESS)])
    cluster.run("region", "remove", AP, "--lose-keys", "--yes")
    reaches([US, EU, WITNESS], [])
    eventually("no series names it", lambda: AP not in str([scrape(region, bool) for region in (US, EU, WITNESS)]))


if __name__ == "__main__":
    with Cluster(sys.argv[1]) as cluster:
        sys.exit(run(f"the alert rules, {sys.argv[1]}"))
