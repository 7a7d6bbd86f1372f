"""The Helm chart: three releases in a real kube-apiserver, whose pods then run in Docker and form a cluster.

The custom resources of cert-manager and the Prometheus operator are stubs without a schema. This module issues the
certificate that the Certificate describes.
"""

import datetime
import ipaddress
import json
import os
import re
import ssl
import sys
import tempfile
import tomllib
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import boto3
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from harness.checks import about, claim, equal, eventually, holds, run
from harness.regions import AP, EU, US

from .kubernetes import NAMESPACE, ApiServer, api_server, docker_arguments, mount_volumes, pod_of
from .sources import CLONE, IMAGE
from .tools import PORT, PREFIX, attempt, call

CHART = CLONE / "deploy/helm/meridian"
NETWORK = f"{PREFIX}-chart"
API_PORTS = {US: PORT + 5, EU: PORT + 6, AP: PORT + 7}
REQUIRED = {"image": {"repository": IMAGE, "tag": "latest"}, "existingSecret": "region"}
ISSUER = {"url": "https://idp.example", "keys": "idp.json", "audiences": ["$(HOME)"]}
BALANCED = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "loadBalancerSourceRanges": ["10.0.0.0/8"]}
VALUES = {
    US: {"settings": {"limits": {"store_cache_bytes": 134_217_728}, "audit": {"compress_closed_days": False}}},
    EU: {
        "tls": {
            "certManager": {
                "enabled": True,
                "issuerRef": {"name": "meridian"},
                "clusterId": "prod",
                "region": EU,
                "ipAddresses": ["127.0.0.1"],
            }
        },
        "serviceMonitor": {"enabled": True},
        "prometheusRule": {"enabled": True},
    },
    AP: {
        "tls": {"existingSecret": "own"},
        "api": {"existingSecret": "own", "service": BALANCED},
        "peer": {"service": BALANCED | {"nodePort": 30720}},
    },
}

cleanup = ExitStack()
work = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
server = ApiServer(work)
pods, containers = {}, {}


def helm(*arguments: object, values: dict) -> str:
    return server.call("helm", *arguments, CHART, "--values=-", input=json.dumps(REQUIRED | values))


def operator(*arguments: str) -> list[str]:
    """Returns the command that runs `meridian` in the pods' network."""
    return [
        "docker",
        "run",
        "--rm",
        "--user=0",
        "--network",
        NETWORK,
        f"-v={work}:{work}",
        f"-w={work}",
        IMAGE,
        *arguments,
    ]


def issue(spec: dict) -> bytes:
    """Writes the Secret that cert-manager would, under the cluster's authority. Returns the certificate."""
    authority = x509.load_pem_x509_certificate((work / "prod/ca/ca.pem").read_bytes())
    signer = serialization.load_pem_private_key((work / "prod/ca/ca-key.pem").read_bytes(), None)
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    names = [*map(x509.DNSName, spec["dnsNames"]), *map(x509.UniformResourceIdentifier, spec["uris"])]
    names += [x509.IPAddress(ipaddress.ip_address(address)) for address in spec["ipAddresses"]]
    known = {"server auth": x509.OID_SERVER_AUTH, "client auth": x509.OID_CLIENT_AUTH}
    subject = x509.Name([x509.NameAttribute(x509.OID_COMMON_NAME, spec["commonName"])])
    period = now - datetime.timedelta(minutes=1), now + datetime.timedelta(days=90)
    certificate = (
        x509.CertificateBuilder(authority.subject, subject, key.public_key(), x509.random_serial_number(), *period)
        .add_extension(x509.SubjectAlternativeName(names), False)
        .add_extension(x509.ExtendedKeyUsage([known[usage] for usage in spec["usages"] if usage in known]), False)
        .sign(signer, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    (work / "tls.crt").write_bytes(certificate.public_bytes(pem))
    (work / "tls.key").write_bytes(
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    server.put_secret(spec["secretName"], work / "tls.crt", work / "tls.key")
    return certificate.public_bytes(serialization.Encoding.DER)


def start(region: str) -> None:
    peer = server.get("service", f"{region}-peer")
    holds(peer["spec"]["publishNotReadyAddresses"], "other Regions reach a pod that is not ready")
    options = [f"--name={PREFIX}-pod-{region}", f"--publish=127.0.0.1:{API_PORTS[region]}:8710", "--network", NETWORK]
    options += [
        f"--network-alias={peer['metadata']['name']}.{NAMESPACE}.svc",
        "--env=MERIDIAN_PORT=tcp://10.96.0.7:8710",
    ]
    containers[region] = call("docker", "run", "--detach", *options, *docker_arguments(server, pods[region]))
    cleanup.callback(attempt, "docker", "rm", "--force", containers[region])


def passes(region: str, probe: str) -> bool:
    """Runs a probe of the Region's pod."""
    [container] = pods[region]["spec"]["containers"]
    request = container[probe]["httpGet"]
    [port] = [port["containerPort"] for port in container["ports"] if port["name"] == request["port"]]
    address = call(
        "docker", "inspect", "-f={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", containers[region]
    )
    holds(address, f"the container of {region} runs")
    try:
        with urllib.request.urlopen(f"http://{address}:{port}{request['path']}", timeout=5):
            return True
    except OSError:
        return False


def kms(region: str) -> object:
    os.environ.update(AWS_CONFIG_FILE=str(work / "prod/aws.config"), AWS_SHARED_CREDENTIALS_FILE=os.devnull)
    options = {"endpoint_url": f"https://127.0.0.1:{API_PORTS[region]}", "verify": str(work / "prod/ca/ca.pem")}
    return boto3.Session(profile_name=region).client("kms", **options)


@claim
def the_chart_passes_lint_and_refuses_wrong_values() -> None:
    for values in [{"backups": {"enabled": False}}, *VALUES.values()]:
        helm("lint", "--strict", values=values)
    both = {"tls": VALUES[EU]["tls"] | {"existingSecret": "own"}}
    for wrong in [{"existingSecret": ""}, {"replicas": 2}, {"tls": {"certManager": {"enabled": True}}}, both]:
        refused = server.attempt("helm", "template", CHART, "--values=-", input=json.dumps(REQUIRED | wrong))
        holds(re.search("schema|only one of", refused.stderr), f"{wrong} is refused: {refused.stderr}")
    version = tomllib.loads((CLONE / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    holds(f"\nappVersion: {version}\n" in (CHART / "Chart.yaml").read_text(), f"the chart is for {version}")


@claim
def a_restricted_namespace_admits_three_releases_and_their_pods() -> None:
    cleanup.enter_context(api_server(work))
    call("docker", "network", "create", NETWORK)
    cleanup.callback(attempt, "docker", "network", "rm", NETWORK)
    server.stub("cert-manager.io", "Certificate")
    for kind in ["ServiceMonitor", "PrometheusRule"]:
        server.stub("monitoring.coreos.com", kind)
    cluster = ["--out=prod", "--cluster-id=prod", "--account=111122223333"]
    call(*operator("init", "--containers", *cluster, *(f"--region={it}={it}-peer.{NAMESPACE}.svc" for it in VALUES)))
    for region, values in VALUES.items():
        # The volumes of this test are directories of one file system.
        file = work / "prod" / region / "node.toml"
        file.write_text(file.read_text().replace("[backup]\n", "[backup]\nrequired = false\n"))
        server.put_secret(region, work / "prod" / region)
        helm("install", region, values=values | {"existingSecret": region})
        pods[region] = server.create(pod_of(server.get("statefulset", region)))
    server.put_secret("own", f"tls.crt={work}/prod/{AP}/node.pem", f"tls.key={work}/prod/{AP}/node-key.pem")
    issue(server.get("certificate", EU)["spec"])
    equal(len(server.call("kubectl", "get", "pdb,networkpolicy,servicemonitor", "-oname").split()), 7)
    alerts = [rule["alert"] for group in server.get("prometheusrule", EU)["spec"]["groups"] for rule in group["rules"]]
    equal(alerts, re.findall(r"alert: (\w+)", (CLONE / "deploy/prometheus/meridian.rules.yml").read_text()))


@claim
def the_namespace_refuses_a_pod_with_a_capability() -> None:
    helm("install", "other", values={"lockMemory": True, "settings": {"sts": {"oidc_issuers": [ISSUER]}}})
    pod = pod_of(server.get("statefulset", "other"))
    refused = server.attempt("kubectl", "create", "-f-", input=json.dumps(pod))
    holds("violates PodSecurity" in refused.stderr, refused.stderr)
    [issuers] = [
        it["value"] for it in pod["spec"]["containers"][0]["env"] if it["name"] == "MERIDIAN__STS__OIDC_ISSUERS"
    ]
    equal(tomllib.loads(f"it = {issuers}")["it"], [ISSUER | {"audiences": ["$$(HOME)"]}], "tables become TOML")


@claim
def an_upgrade_does_not_rename_a_region_away_from_its_volumes() -> None:
    renamed = json.dumps(REQUIRED | {"nameOverride": "east"})
    refused = server.attempt("helm", "upgrade", "other", CHART, "--values=-", input=renamed)
    holds("set fullnameOverride" in refused.stderr, refused.stderr)
    helm("upgrade", "other", values={"nameOverride": "east", "fullnameOverride": "other"})


@claim
def the_pods_form_a_cluster_although_the_bootstrapping_node_starts_last() -> None:
    for region in [AP, EU]:
        start(region)
        eventually(f"{region} lives", lambda it=region: passes(it, "startupProbe") and passes(it, "livenessProbe"))
        holds(not passes(region, "readinessProbe"), f"{region} waits for the bootstrapping node")
    start(US)
    eventually("all are ready", lambda: all(passes(region, "readinessProbe") for region in VALUES))
    eventually(
        "the status is good", lambda: attempt(*operator("status", "--cluster=prod/cluster.toml")).returncode == 0
    )
    equal(call("docker", "exec", containers[US], "meridian", "health"), "ready")


@claim
def the_mirror_keeps_a_verified_copy_of_every_region() -> None:
    server.put_secret("mirror", work / "prod/mirror-operator")
    helm("upgrade", US, values=VALUES[US] | {"existingSecret": US, "auditMirror": {"existingSecret": "mirror"}})
    pod = server.create(pod_of(server.get("statefulset", f"{US}-mirror")))
    options = [f"--name={PREFIX}-pod-mirror", "--network", NETWORK]
    containers["mirror"] = call("docker", "run", "--detach", *options, *docker_arguments(server, pod))
    cleanup.callback(attempt, "docker", "rm", "--force", containers["mirror"])

    def is_complete() -> bool:
        verified = attempt(*operator("audit", "verify", f"--mirror={US}-mirror-0/mirror/mirror"))
        return verified.returncode == 0 and all(f"{region}/0001" in verified.stdout for region in VALUES)

    eventually("the mirror has verified copies", is_complete)


@claim
def a_new_pod_has_the_keys_and_the_backups_of_the_former_one() -> None:
    key = kms(US).create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    kms(US).replicate_key(KeyId=key, ReplicaRegion=EU)
    blob = eventually("the replica encrypts", lambda: kms(EU).encrypt(KeyId=key, Plaintext=b"dawn"))["CiphertextBlob"]
    call("docker", "stop", f"--time={pods[US]['spec']['terminationGracePeriodSeconds']}", containers[US])
    equal(call("docker", "wait", containers[US]), "0", "the node stops within its grace period")
    call("docker", "rm", containers[US])
    # Some storage drivers apply fsGroup to every file at each mount.
    call("chmod", "-R", "g+rwX", work / f"{US}-0/data", work / f"{US}-0/backups")
    start(US)
    eventually("the new pod is ready", lambda: passes(US, "readinessProbe"))
    equal(kms(US).decrypt(CiphertextBlob=blob)["Plaintext"], b"dawn")
    call(*operator("restore", f"{US}-0/backups", "--identity=prod/backup-keys/identity.key", "--verify"))


@claim
def a_renewed_certificate_comes_into_force_without_a_restart() -> None:
    renewed = issue(server.get("certificate", EU)["spec"])
    mount_volumes(server, pods[EU])
    with about(EU):
        address = ("127.0.0.1", API_PORTS[EU])
        eventually("it is shown", lambda: ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(address)) == renewed)


if __name__ == "__main__":
    with cleanup:
        code = run("the Helm chart")
        for container in containers.values() if code else []:
            print(attempt("docker", "logs", "--tail=10", container).stderr)
    sys.exit(code)
