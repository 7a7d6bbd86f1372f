"""A real Prometheus, configured from the chart's ServiceMonitor and PrometheusRule as its operator would do that."""

import json
import re
import shlex
from typing import Any

import yaml

from harness.regions import US

from .installation import REGIONS
from .node import HOME, serve, shell

ADDRESS = "127.0.0.1:9090"


def rendered(region: str, kind: str) -> dict[str, Any]:
    """Returns the spec of a custom resource, with the values of the Region's release."""
    values = f"<(helm --kube-context {region} get values meridian --output yaml)"
    enabled = "serviceMonitor.enabled=true,prometheusRule.enabled=true"
    text = shell(f"helm template meridian deploy/helm/meridian --values {values} --set {enabled}")
    [spec] = [resource["spec"] for resource in yaml.safe_load_all(text) if resource and resource["kind"] == kind]
    return spec


def scrape_config(region: str) -> dict[str, Any]:
    monitor = rendered(region, "ServiceMonitor")
    [endpoint] = monitor["endpoints"]

    wanted = {"endpoint_port_name": endpoint["port"]}
    for label, value in monitor["selector"]["matchLabels"].items():
        wanted["service_label_" + re.sub(r"\W", "_", label)] = value
    rules = [
        {"action": "keep", "source_labels": [f"__meta_kubernetes_{name}"], "regex": value}
        for name, value in wanted.items()
    ]
    rules.append({"source_labels": ["__meta_kubernetes_namespace"], "target_label": "namespace"})
    rules += [
        {"action": rule["action"], "target_label": rule["targetLabel"], "replacement": rule["replacement"]}
        for rule in endpoint["relabelings"]
    ]

    discovery = {
        "role": "endpoints",
        "kubeconfig_file": "/etc/kubernetes/admin.conf",
        "namespaces": {"names": [region]},
    }
    return {"job_name": region, "kubernetes_sd_configs": [discovery], "relabel_configs": rules}


def start() -> None:
    # JSON is YAML.
    (HOME / "rules.yml").write_text(json.dumps(rendered(US, "PrometheusRule")))
    configuration = {
        "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
        "rule_files": ["rules.yml"],
        "scrape_configs": [scrape_config(region) for region in REGIONS],
    }
    (HOME / "prometheus.yml").write_text(json.dumps(configuration))
    serve(f"prometheus --web.listen-address {ADDRESS} --storage.tsdb.path $(mktemp --directory)")


def query(expression: str, *labels: str) -> set[tuple[str, ...]]:
    """Returns these labels of each series of the result."""
    parameter = shlex.quote(f"query={expression}")
    answer = shell(f"curl --silent --fail --data-urlencode {parameter} http://{ADDRESS}/api/v1/query")
    series = [result["metric"] for result in json.loads(answer)["data"]["result"]]
    return {tuple(metric.get(label, "") for label in labels) for metric in series}
