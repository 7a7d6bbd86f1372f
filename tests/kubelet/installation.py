"""Three Regions as docs/kubernetes.md installs them, each in a namespace that takes the place of its own cluster."""

import json
import re
import tomllib

from harness.checks import eventually, run
from harness.regions import AP, EU, US

from . import node
from .manual import RUNBOOKS, execute, follow_section, printed, step
from .node import HOME, shell

REGIONS = (US, EU, AP)
# Longest wait for pods. The kubelet updates a mounted file only every 60 to 90 s.
PATIENCE_SECONDS = 240
RESTRICTED = "pod-security.kubernetes.io/enforce=restricted"
USE_KEYS = {"Effect": "Allow", "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": "arn:aws:kms:*:*:key/mrk-*"}


def prepare() -> None:
    """Removes what an earlier part has left, and gives each Region an empty namespace and a context."""
    shell("kubectl delete --ignore-not-found deployment/orders serviceaccount/orders configmap/meridian-ca")
    shell(f"kubectl delete namespace --ignore-not-found {' '.join(REGIONS)}")
    shell("kubectl delete pods --all")
    node.empty_home()

    shell(f"kubectl label namespace default {RESTRICTED}")
    for region in REGIONS:
        create_namespace(region)


def create_namespace(region: str) -> None:
    shell(f"kubectl create namespace {region}; kubectl label namespace {region} {RESTRICTED}")
    shell(f"kubectl config set-context {region} --cluster node --user admin --namespace {region}")


def point_names() -> None:
    """Points the DNS names of the page's `meridian init` at the Services."""
    command = printed(RUNBOOKS, "meridian init")
    for option, service in [("--region", "meridian-peer"), ("--api-name", "meridian")]:
        for region, name in re.findall(rf"{option} (\S+)=(\S+)", command):
            shell(f"kubectl --context {region} annotate service {service} dns-name={name}")


def until_healthy() -> None:
    """Waits until `meridian status` exits with code 0, and clients can reach every Region."""
    eventually("the cluster is healthy", lambda: node.succeeds("meridian status --cluster prod"), PATIENCE_SECONDS)
    for region in REGIONS:
        shell(f"kubectl --context {region} wait pod/meridian-0 --for condition=Ready --timeout {PATIENCE_SECONDS}s")
        url = endpoint(region)
        eventually(f"{url} answers", lambda url=url: node.succeeds(f"curl --max-time 2 --cacert prod/ca/ca.pem {url}"))


def endpoint(region: str) -> str:
    [host] = re.findall(rf"--api-name {region}=(\S+)", printed(RUNBOOKS, "meridian init"))
    return f"https://{host}:8710"


def kms(region: str, arguments: str) -> str:
    """Calls a Region directly, as the first administrator."""
    return shell(f"aws kms {arguments} --profile {region} --output text")


def create_role_and_key() -> None:
    """Gives the service account `orders` a role, which may use `alias/orders` in every Region."""
    follow_section("access.md", "Trust service account tokens")
    issuer = printed("access.md", "cluster-keys.json", "toml")
    [keys] = [entry["keys"] for entry in tomllib.loads(issuer)["sts"]["oidc_issuers"]]
    for region in REGIONS:
        with open(HOME / "prod" / region / "node.toml", "a") as file:
            file.write(f"\n{issuer}")
        shell(f"cp {keys} prod/{region}")
        execute(f"install_files prod/{region}/{keys}", region)
        step("change `node.toml`", region)

    key = kms(US, "create-key --multi-region --query KeyMetadata.KeyId")
    for region in (EU, AP):
        kms(US, f"replicate-key --key-id {key} --replica-region {region}")
    for region in REGIONS:
        eventually(f"{region} has the issuer", lambda region=region: has_issuer(region), PATIENCE_SECONDS)
        kms(region, f"create-alias --alias-name alias/orders --target-key-id {key}")

    follow_section("access.md", "Give a service account a role")
    (HOME / "policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [USE_KEYS]}))
    shell("meridian identity policy put orders use-keys --role --document policy.json --cluster prod")


def has_issuer(region: str) -> bool:
    address = node.get(region, "pod/meridian-0")["status"]["podIP"]
    return "\nmeridian_token_issuer_keys{" in shell(f"curl --silent http://{address}:8730/metrics")


def run_part(title: str) -> int:
    """Runs the claims of a part. After a failure, prints what an operator would look at."""
    code = run(title)
    if code:
        logs = [f"kubectl --context {region} logs meridian-0 --tail 8" for region in REGIONS]
        logs.append("kubectl logs --selector app=orders --container meridian-agent --tail 8")
        for command in ["kubectl get pods --all-namespaces", "meridian status --cluster prod", *logs]:
            print(f"$ {command}", shell(f"{command} 2>&1 | cut -c -400 || true"), sep="\n")
    return code
