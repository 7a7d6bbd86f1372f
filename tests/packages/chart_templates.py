"""What Helm renders from a copy of the chart: alone, packaged, as a dependency, and with the documented recipe."""

import configparser
import json
import os
import re
import shlex
import shutil
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

import yaml

from harness.checks import claim, equal, holds, run

from .kubernetes import PROGRAMS
from .tools import ROOT, attempt, call

REQUIRED = {"image": {"repository": "registry.example.net/meridian"}, "existingSecret": "region"}
EVERYTHING = REQUIRED | {
    "tls": {"certManager": {"enabled": True, "issuerRef": {"name": "a"}, "clusterId": "prod", "region": "eu-west-1"}},
    "serviceMonitor": {"enabled": True},
    "prometheusRule": {"enabled": True},
}

temporary = tempfile.TemporaryDirectory()
work = Path(temporary.name)
chart = work / "deploy/helm/meridian"
options = {"cwd": work, "env": {"HOME": str(work), "KUBECONFIG": os.devnull}}


def render(*arguments: object, values: dict) -> list[dict]:
    text = call(PROGRAMS / "helm", "template", *arguments, "--values=-", input=json.dumps(values), **options)
    return [resource for resource in yaml.safe_load_all(text) if resource]


def find(resources: list[dict], kind: str, name: str) -> dict:
    [found] = [it["spec"] for it in resources if (it["kind"], it["metadata"]["name"]) == (kind, name)]
    return found


@claim
def a_copy_and_its_package_have_the_alert_rules_and_the_namespace() -> None:
    shutil.copytree(ROOT / "deploy/helm/meridian", chart, symlinks=True)
    equal([path for path in chart.rglob("*") if path.is_symlink()], [], "some tools drop links")
    call(PROGRAMS / "helm", "package", chart, **options)
    for source in [chart, *work.glob("*.tgz")]:
        resources = render("kms", source, "--namespace=007", values=EVERYTHING)
        equal({it["metadata"].get("namespace") for it in resources}, {"007"})
        rules = yaml.safe_load((ROOT / "deploy/prometheus/meridian.rules.yml").read_text())
        equal(find(resources, "PrometheusRule", "kms"), rules)


@claim
def names_and_selectors_of_a_plain_release_stay_those_of_earlier_versions() -> None:
    stateful_set = find(render("kms", chart, values=REQUIRED), "StatefulSet", "kms")
    labels = {"app.kubernetes.io/name": "meridian", "app.kubernetes.io/instance": "kms"}
    equal((stateful_set["selector"]["matchLabels"], stateful_set["serviceName"]), (labels, "kms-pod"))
    refused = attempt(PROGRAMS / "helm", "template", "k" * 53, chart, "-f-", input=json.dumps(REQUIRED), **options)
    holds("more than the 52 characters" in refused.stderr, refused.stderr)


@claim
def dependencies_in_one_namespace_have_their_own_names_and_pods() -> None:
    shutil.copytree(chart, work / "platform/charts/meridian")
    aliases = ["us_East", "west", "unused"]
    dependencies = [{"name": "meridian", "version": "*", "alias": it, "condition": f"{it}.enabled"} for it in aliases]
    parent = {"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": dependencies}
    (work / "platform/Chart.yaml").write_text(json.dumps(parent))
    values = {alias: EVERYTHING | {"enabled": alias != "unused"} for alias in aliases}
    values["west"]["fullnameOverride"] = "europe"
    resources = render("shop", work / "platform", values=values)
    equal(len({(it["kind"], it["metadata"]["name"]) for it in resources}), len(resources), "no name is used twice")
    pods = {it["metadata"]["name"]: it["spec"]["template"] for it in resources if it["kind"] == "StatefulSet"}
    equal(sorted(pods), ["europe", "shop-us-east"])
    for name in pods:
        selectors = [find(resources, "Service", name + suffix)["selector"] for suffix in ["", "-peer", "-pod"]]
        selectors += [find(resources, "NetworkPolicy", name)["podSelector"]["matchLabels"]]
        for selector in selectors:
            equal([it for it, pod in pods.items() if selector.items() <= pod["metadata"]["labels"].items()], [name])
        equal(find(resources, "Certificate", name)["secretName"], f"{name}-tls")


@claim
def the_external_key_store_gets_a_listener_a_certificate_a_service_and_an_open_port() -> None:
    holds("xks" not in json.dumps(render("kms", chart, values=REQUIRED)).lower(), "it is off by default")
    resources = render("kms", chart, values=REQUIRED | {"xks": {"enabled": True, "existingSecret": "public"}})
    equal(find(resources, "Service", "kms-xks")["ports"], [{"name": "xks", "port": 443, "targetPort": "xks"}])
    holds({"ports": [{"port": 8750}], "from": []} in find(resources, "NetworkPolicy", "kms")["ingress"], "the port")
    pod = find(resources, "StatefulSet", "kms")["template"]["spec"]
    [node] = pod["containers"]
    settings = {it["name"]: it["value"] for it in node["env"]}
    holds({"name": "xks", "containerPort": 8750} in node["ports"], "the pod's port")
    equal(settings["MERIDIAN__XKS__LISTEN"], "0.0.0.0:8750")
    [mount] = [it["mountPath"] for it in node["volumeMounts"] if it["name"] == "xks"]
    equal(settings["MERIDIAN__XKS__CERT"], f"{mount}/tls.crt")
    equal([it["secret"]["secretName"] for it in pod["volumes"] if it["name"] == "xks"], ["public"])


@claim
def additions_reach_the_pod_and_the_services() -> None:
    extra = {
        "extraEnv": [{"name": "HSM_CONF", "value": "/opt/hsm/conf"}],
        "extraEnvFrom": [{"secretRef": {"name": "hsm"}}],
        "extraVolumes": [{"name": "hsm", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "hsm", "mountPath": "/opt/hsm"}],
        "extraInitContainers": [{"name": "module", "image": "vendor"}],
        "extraContainers": [{"name": "daemon", "image": "vendor"}],
    }
    service = {"type": "LoadBalancer", "loadBalancerClass": "a/b", "allocateLoadBalancerNodePorts": False}
    more = {"peer": {"service": service | {"nodePort": 30720}}, "backups": {"storageClass": "-"}}
    resources = render("kms", chart, values=REQUIRED | extra | more)
    stateful_set, peer = find(resources, "StatefulSet", "kms"), find(resources, "Service", "kms-peer")
    pod = stateful_set["template"]["spec"]
    node = pod["containers"][0]
    lists = node["env"], node["envFrom"], pod["volumes"], node["volumeMounts"], pod["initContainers"], pod["containers"]
    equal([it[-1:] for it in lists], list(extra.values()))
    equal([it["spec"].get("storageClassName") for it in stateful_set["volumeClaimTemplates"]], [None, ""])
    holds(service.items() <= peer.items() and peer["ports"][0]["nodePort"] == 30720, peer)


@claim
def the_recipe_exposes_every_endpoint_that_it_writes() -> None:
    section = (ROOT / "docs/containers.md").read_text().split("\n## Kubernetes\n")[1].replace("\\\n", "")
    for command in re.findall(r"^meridian (.*)", section, re.MULTILINE):
        call(Path(sys.argv[1]).resolve(), *shlex.split(command), **options)
    [install] = re.findall(r"^helm install (.*)", section, re.MULTILINE)
    resources = render(*shlex.split(install), values={})
    api, peer = find(resources, "Service", "meridian"), find(resources, "Service", "meridian-peer")
    equal((api["type"], api["externalTrafficPolicy"], peer["type"]), ("LoadBalancer", "Local", "LoadBalancer"))
    clients = [{"ipBlock": {"cidr": network}} for network in api["loadBalancerSourceRanges"]]
    rules = find(resources, "NetworkPolicy", "meridian")["ingress"]
    holds({"ports": [{"port": 8710}], "from": clients} in rules, rules)
    profiles = configparser.ConfigParser()
    profiles.read(work / "prod/aws.config")
    endpoints = {urlsplit(it["endpoint_url"]) for it in profiles.values() if "endpoint_url" in it}
    equal([endpoint.port for endpoint in endpoints], [api["ports"][0]["port"]] * 3)
    peers = (work / "prod/cluster.toml").read_text()
    holds(all(it.hostname not in peers for it in endpoints), "the peers' load balancers do not serve the API")


if __name__ == "__main__":
    with temporary:
        sys.exit(run("the chart's templates"))
