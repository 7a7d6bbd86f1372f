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
from harness.page import text_of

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


def pod_and_container(resources: list[dict], name: str) -> tuple[dict, dict]:
    pod = find(resources, "StatefulSet", name)["template"]["spec"]
    return pod, pod["containers"][0]


def claims_of(pod: dict) -> list[str]:
    return [it["persistentVolumeClaim"]["claimName"] for it in pod["volumes"] if "persistentVolumeClaim" in it]


def audit_settings(node: dict) -> dict[str, str]:
    prefix = "MERIDIAN__AUDIT__"
    return {it["name"].removeprefix(prefix): it["value"] for it in node["env"] if it["name"].startswith(prefix)}


def notes(values: dict) -> str:
    command = ["install", "kms", chart, "--dry-run=client", "--values=-"]
    return call(PROGRAMS / "helm", *command, input=json.dumps(values), **options).partition("\nNOTES:")[2]


@claim
def without_a_choice_nothing_expires_and_the_notes_warn() -> None:
    values = REQUIRED | {"auditMirror": {"existingSecret": "mirror"}}
    resources = render("kms", chart, values=values)
    equal(audit_settings(pod_and_container(resources, "kms")[1]), {})
    equal(pod_and_container(resources, "kms-mirror")[1]["args"][4:], [])
    equal([it for it in resources if it["kind"] in ("PersistentVolumeClaim", "CronJob")], [])
    equal(re.findall(r"no retention is chosen for the audit (\w+)", notes(values)), ["log", "mirror"])

    for wrong in ({"keepDays": 30}, {"retention": "delete"}):
        values = json.dumps(REQUIRED | {"audit": wrong})
        holds("schema" in attempt(PROGRAMS / "helm", "template", chart, "-f-", input=values, **options).stderr, wrong)


@claim
def expiry_reaches_the_node_and_the_mirror() -> None:
    choice = {"retention": "expire", "keepBytes": 5_000_000_000, "keepDays": 30}
    values = REQUIRED | {"audit": choice, "auditMirror": choice | {"existingSecret": "mirror"}}
    resources = render("kms", chart, values=values)

    expected = {"EXPIRE": "true", "KEEP_BYTES": "5000000000", "KEEP_DAYS": "30"}
    equal(audit_settings(pod_and_container(resources, "kms")[1]), expected)
    arguments = pod_and_container(resources, "kms-mirror")[1]["args"]
    equal(arguments[4:], ["--expire", "--keep-bytes=5000000000", "--keep-days=30"])
    holds("retention" not in notes(values), "the notes do not warn")


@claim
def archives_get_volumes_and_a_job_beside_each_pod_copies_them_as_the_timer_does() -> None:
    mirror = {"existingSecret": "mirror", "retention": "archive", "archive": {"existingClaim": "own"}}
    values = {"audit": {"retention": "archive"}, "auditMirror": mirror, "bucket": {"existingSecret": "rclone"}}
    resources = render("kms", chart, values=REQUIRED | values)

    [made] = [it["metadata"] for it in resources if it["kind"] == "PersistentVolumeClaim"]
    equal((made["name"], made["annotations"]), ("archive-kms", {"helm.sh/resource-policy": "keep"}))
    mount = {"name": "archive", "mountPath": "/var/archive/meridian"}
    pod, node = pod_and_container(resources, "kms")
    equal((claims_of(pod), audit_settings(node)), (["archive-kms"], {"ARCHIVE_TO": mount["mountPath"]}))
    pod, copier = pod_and_container(resources, "kms-mirror")
    equal((claims_of(pod), copier["args"][4:]), (["own"], [f"--archive-to={mount['mountPath']}"]))
    holds(mount in node["volumeMounts"] and mount in copier["volumeMounts"], "both pods mount their archive")

    script = (chart / "files/copy-to-bucket").read_text()
    for owner, claims in {"kms": ["archive-kms", "backups-kms-0"], "kms-mirror": ["own"]}.items():
        job = find(resources, "CronJob", f"{owner}-bucket")["jobTemplate"]["spec"]["template"]["spec"]
        [term] = job["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        equal(term["labelSelector"], find(resources, "StatefulSet", owner)["selector"])
        equal(claims_of(job), claims)
        equal([it["command"] for it in job["containers"]], [["/bin/sh", "-c", script, "copy-to-bucket"]] * len(claims))
        for container in job["containers"]:
            equal(container["args"], ["/source", f"bucket:{container['name']}"])
            equal([it["mountPath"] for it in container["volumeMounts"] if not it.get("readOnly")], ["/tmp"])


@claim
def the_node_the_mirror_and_the_jobs_take_the_same_settings_and_their_own_resources() -> None:
    shared = {"priorityClassName": "high", "nodeSelector": {"pool": "kms"}, "tolerations": [{"operator": "Exists"}]}
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}, "podAntiAffinity": {}}
    values = {
        "affinity": affinity,
        "podLabels": {"team": "keys"},
        "podAnnotations": {"note": "1"},
        "resources": {"limits": {"memory": "3Gi"}},
        "auditMirror": {"existingSecret": "mirror", "resources": {"limits": {"memory": "2Gi"}}},
        "bucket": {"existingSecret": "rclone", "resources": {"limits": {"memory": "1Gi"}}},
    }
    resources = render("kms", chart, values=REQUIRED | shared | values)

    node = find(resources, "StatefulSet", "kms")["template"]
    mirror = find(resources, "StatefulSet", "kms-mirror")["template"]
    job = find(resources, "CronJob", "kms-bucket")["jobTemplate"]["spec"]
    for pod, memory in [(node, "3Gi"), (mirror, "2Gi"), (job["template"], "1Gi")]:
        equal({name: pod["spec"].get(name) for name in shared}, shared)
        equal(pod["spec"]["affinity"]["nodeAffinity"], affinity["nodeAffinity"])
        equal((pod["metadata"]["labels"]["team"], pod["metadata"]["annotations"]), ("keys", {"note": "1"}))
        equal(pod["spec"]["containers"][0]["resources"]["limits"], {"memory": memory})

    equal(node["spec"]["affinity"], affinity)
    holds(mirror["spec"]["affinity"]["podAntiAffinity"], "the mirror keeps its own affinity")
    equal(sorted(job["template"]["spec"]["affinity"]), ["nodeAffinity", "podAffinity"])
    holds(job["ttlSecondsAfterFinished"] < 3600, "a finished Job is deleted before the next one starts")


@claim
def the_instance_of_the_metrics_is_the_region() -> None:
    unnamed = REQUIRED | {"serviceMonitor": {"enabled": True}}
    for values, name in [(unnamed | {"region": "us-east-1"}, "us-east-1"), (EVERYTHING, "eu-west-1"), (unnamed, "kms")]:
        [endpoint] = find(render("kms", chart, values=values), "ServiceMonitor", "kms")["endpoints"]
        equal(endpoint["relabelings"][-1], {"action": "replace", "targetLabel": "instance", "replacement": name})
    holds("Set region." in notes(unnamed), "the notes warn of a Region without a name")


@claim
def a_load_balancer_keeps_the_callers_address_by_default() -> None:
    for service, expected in (
        ({"type": "LoadBalancer"}, "Local"),
        ({"type": "LoadBalancer", "externalTrafficPolicy": "Cluster"}, "Cluster"),
        ({"type": "NodePort"}, None),
        ({}, None),
    ):
        ports = {"api": {"service": service}, "peer": {"service": service}}
        ports["xks"] = {"enabled": True, "service": service}
        resources = render("meridian", ROOT / "deploy/helm/meridian", values=REQUIRED | ports)
        for name in ("meridian", "meridian-peer", "meridian-xks"):
            equal(find(resources, "Service", name).get("externalTrafficPolicy"), expected, f"{name}, {service}")


@claim
def the_recipe_exposes_every_endpoint_that_it_writes() -> None:
    section = text_of(ROOT / "docs/kubernetes.md", "Install the chart").replace("\\\n", "")
    for command in re.findall(r"^meridian (.*)", section, re.MULTILINE):
        call(Path(sys.argv[1]).resolve(), *shlex.split(command), **options)
    [install] = re.findall(r"^ *helm --kube-context \$region install (.*)", section, re.MULTILINE)
    resources = render(*shlex.split(install.replace("$region", "us-east-1")), values={})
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
