"""Checks the dashboard and alert rules against the metrics of a running cluster.

Usage: `python -m acceptance.operations_files MERIDIAN`.

`MERIDIAN_PROMTOOL` is the path of promtool, which parses the rules, runs their tests and checks the metrics' format.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import yaml

from harness.checks import claim, equal, holds, run
from harness.cluster import Cluster
from harness.regions import EU, US, clients, create

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
RULES = DEPLOY / "prometheus" / "meridian.rules.yml"
RULE_GROUPS = yaml.safe_load(RULES.read_text())["groups"]
RULE_TESTS = sorted(RULES.parent.glob("*.test.yml"))
DASHBOARD = DEPLOY / "grafana" / "meridian.json"
PAGE = DEPLOY.parent / "docs" / "metrics.md"
# Offsets of the operations ports from the base port of a development cluster.
OPERATIONS = (31, 32, 33)
# Labels that installations commonly give their targets.
TARGET_LABELS = ("region", "cluster", "namespace")
# Suffixes of a histogram's series.
SUFFIXES = ("_bucket", "_sum", "_count")
# The lag is deliberately in milliseconds, which is its usual magnitude.
ACCEPTED = {
    f'meridian_{name}_milliseconds use base unit "seconds" instead of "milliseconds"'
    for name in ("replication_lag", "key_replication_lag")
}

# Set by `main` before any check runs.
scrapes = []


def names_in(text):
    found = set(re.findall(r"(?:meridian|process)_[a-z_]+", text))
    return {name.removesuffix(suffix) for name in found for suffix in SUFFIXES if name.endswith(suffix)} | {
        name for name in found if not name.endswith(SUFFIXES)
    }


def exposed():
    """Returns the names of the cluster's metrics."""
    return {match for scrape in scrapes for match in re.findall(r"^# TYPE (\S+) ", scrape, re.MULTILINE)}


def expressions():
    dashboard = json.loads(DASHBOARD.read_text())
    return [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]


def promtool(*arguments, **options):
    tool = os.environ.get("MERIDIAN_PROMTOOL", "promtool")
    return subprocess.run([tool, *arguments], capture_output=True, text=True, timeout=60, **options)


@claim
def every_metric_of_rules_and_dashboard_is_exposed():
    wanted = names_in(RULES.read_text()) | names_in(" ".join(expressions()))
    holds(len(wanted) > 20, f"only {sorted(wanted)} are used")
    # The script `agent` compares this table with the agent's own metrics.
    of_agent = re.findall(r"^\| `(meridian_agent_\w+)`", PAGE.with_name("agent.md").read_text(), re.MULTILINE)
    equal(sorted(wanted - exposed() - set(of_agent)), [])


@claim
def every_metric_is_on_the_dashboard():
    equal(sorted(exposed() - names_in(" ".join(expressions()))), [])


@claim
def every_metric_is_explained():
    equal(sorted(exposed() ^ set(re.findall(r"^\| `(\w+)` ", PAGE.read_text(), re.MULTILINE))), [])


@claim
def alert_rules_are_valid_and_fire_as_tested():
    checked = promtool("check", "rules", RULES)
    equal(checked.returncode, 0, checked.stdout + checked.stderr)
    for file in RULE_TESTS:
        tested = promtool("test", "rules", file)
        equal(tested.returncode, 0, tested.stdout + tested.stderr)


@claim
def every_alert_has_a_test():
    alerts = set(re.findall(r"alert: (\w+)", RULES.read_text()))
    tests = "".join(file.read_text() for file in RULE_TESTS)
    tested = set(re.findall(r"alertname: (\w+)\n +exp_alerts:", tests))
    equal(sorted(alerts - tested), [])


@claim
def every_alert_names_a_section_of_the_manual():
    for rule in (rule for group in RULE_GROUPS for rule in group["rules"]):
        name, _, anchor = rule["annotations"]["runbook"].replace("{{ $labels.finding }}", "incomplete").partition("#")
        titles = re.findall(r"^#+ (.+)", (DEPLOY.parent / name).read_text(), re.MULTILINE)
        anchors = ["", *(re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles)]
        equal(anchor in anchors, True, f"{name} has the runbook of {rule['alert']}")


def with_target_labels(series):
    """Returns a series as Prometheus stores it for a target with `TARGET_LABELS`."""
    for name in TARGET_LABELS:
        series = re.sub(rf"\b{name}=", f"exported_{name}=", series)
    return series.replace("{", "{" + "".join(f'{name}="of-target", ' for name in TARGET_LABELS), 1)


def without_target_labels(expression):
    """Drops these labels from a result, so that the expectations of the tests apply."""
    for name in TARGET_LABELS:
        for label, value in ((name, "of-target"), (f"exported_{name}", ".*")):
            expression = f'label_replace({expression}, "{label}", "", "{label}", "{value}")'
    return expression


def rules_of(test):
    """Returns only the rules that a test names, because promtool evaluates every rule at every step."""
    names = {case["alertname"] for case in test["alert_rule_test"]}
    rules = (rule for group in RULE_GROUPS for rule in group["rules"] if rule["alert"] in names)
    return [{**rule, "expr": without_target_labels(rule["expr"])} for rule in rules]


@claim
def every_test_of_an_alert_holds_if_the_targets_have_labels_of_their_own():
    suites = [yaml.safe_load(file.read_text()) for file in RULE_TESTS]
    tests = [(suite, test) for suite in suites for test in suite["tests"]]

    for suite, test in tests:
        for series in test["input_series"]:
            series["series"] = with_target_labels(series["series"])

        with tempfile.TemporaryDirectory() as folder:
            Path(folder, RULES.name).write_text(json.dumps({"groups": [{"name": "tested", "rules": rules_of(test)}]}))
            Path(folder, "test.yml").write_text(json.dumps({**suite, "tests": [test]}))
            tested = promtool("test", "rules", Path(folder, "test.yml"))
        equal(tested.returncode, 0, tested.stdout + tested.stderr)


@claim
def dashboard_queries_are_expressions():
    """Wraps expressions in rules, so that promtool parses them."""
    rules = [
        {"record": f"panel:{number}", "expr": expression.replace("$__rate_interval", "5m").replace("$instance", ".*")}
        for number, expression in enumerate(expressions())
    ]
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        # JSON is YAML.
        json.dump({"groups": [{"name": "dashboard", "rules": rules}]}, file)
        file.flush()
        checked = promtool("check", "rules", file.name)
    equal(checked.returncode, 0, checked.stdout + checked.stderr)


@claim
def metrics_have_the_form_of_prometheus():
    for scrape in scrapes:
        judged = promtool("check", "metrics", input=scrape)
        complaints = set((judged.stdout + judged.stderr).split("\n")) - ACCEPTED - {""}
        equal(sorted(complaints), [])


def main():
    with tempfile.TemporaryDirectory() as folder:
        # The metrics about identity providers exist only with one.
        keys = Path(folder) / "keys.json"
        # Any odd number of 2,048 bits passes for a modulus.
        keys.write_text(json.dumps({"keys": [{"kty": "RSA", "kid": "one", "n": "_" * 341 + "w", "e": "AQAB"}]}))
        return check_cluster("--oidc-issuer", f"https://issuer.example.com={keys}")


def check_cluster(*options):
    with Cluster(sys.argv[1], *options) as cluster:
        kms = clients(cluster.endpoint)
        key_id = create(kms[US], MultiRegion=True)
        kms[US].replicate_key(KeyId=key_id, ReplicaRegion=EU)
        kms[US].encrypt(KeyId=key_id, Plaintext=b"x")
        for offset in OPERATIONS:
            url = f"http://127.0.0.1:{cluster.base + offset}/metrics"
            with urllib.request.urlopen(url, timeout=10) as answer:
                scrapes.append(answer.read().decode())
        return run(f"{promtool('--version').stdout.splitlines()[0]}, {sys.argv[1]}")


if __name__ == "__main__":
    sys.exit(main())
