"""Runs `docs/integrations.md#kubernetes-secrets` with a real kube-apiserver and etcd.

It also runs the two sections of `docs/access.md` on service accounts. The cluster is from `meridian init`. One machine
is both the administrator's and the control plane. A script takes the place of systemd, and this module that of the
kubelet.
"""

import base64
import json
import os
import re
import secrets
import shutil
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.alone import MARK
from harness.checks import equal, eventually, holds
from harness.installed import Installed
from harness.page import blocks
from harness.regions import EU, US, material, replicate
from packages.tools import ROOT, attempt, call

from .shell import HOSTS, PATIENCE_SECONDS, Page, production, server

# `acceptance.xks` runs the sections on the external key store.
PAGE = Page(ROOT / "docs/integrations.md", run_elsewhere=("Create a user and a key", "Decide who may use the key"))
# `acceptance.runbooks` accounts for the other sections of this page.
ACCESS = Page(ROOT / "docs/access.md")
UNIT = ROOT / "deploy/meridian-kubernetes-plugin.service"
POD = Path("/etc/kubernetes/manifests/meridian-kubernetes-plugin.yaml")
SOCKET = Path("/run/meridian-kubernetes/kms.sock")
ENCRYPTION = "--encryption-provider-config=/etc/kubernetes/encryption.yaml"
API_SERVER = """kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --cert-dir=certs
    --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24
    --token-auth-file=tokens.csv --authorization-mode=RBAC --service-account-key-file=sa.key
    --service-account-issuer=https://kubernetes.default.svc.cluster.local --service-account-signing-key-file=sa.key"""
# Both the unit and the pod run without capabilities.
UNPRIVILEGED = "setpriv --bounding-set=-all --inh-caps=-all --no-new-privs"
SYSTEMCTL = """#!/bin/bash
if [ -f plugin.pid ]; then
  kill $(cat plugin.pid) && rm plugin.pid
  while [ -e {socket} ]; do sleep 0.1; done
fi
[ $1 = stop ] && exit
. {options}
{unprivileged} {command} >>unit.log 2>&1 &
echo $! >plugin.pid
"""


def run(binary: Path, _prefix: Path) -> None:
    lay_out_machine(binary)
    with production(binary) as cluster, server("etcd", "--data-dir=etcd", "--listen-peer-urls=http://127.0.0.1:2380"):
        PAGE.follow("Create the key and the principal")
        kms = cluster.kms(US)
        (key,) = [key["KeyId"] for key in kms.list_keys()["Keys"]]
        os.environ |= {"KEY": key, "AWS_CONFIG_FILE": str(cluster.directory / "aws.config")}
        with api_server():
            create("before")
            holds(is_plain("before"), "the search finds a Secret that is not encrypted")
            pod_arguments = static_pod()
            service_accounts(cluster)
        PAGE.follow("Run the plugin as a unit")
        PAGE.follow("Configure the API server")
        with api_server(ENCRYPTION):
            encrypt_and_rotate(key, lambda: material(kms, key))
        call("systemctl", "stop")
        with server(*UNPRIVILEGED.split(), binary, *pod_arguments):
            lose_regions(cluster)
        change_key(cluster)
    PAGE.check_complete()


def lay_out_machine(binary: Path) -> None:
    """Gives this mount namespace its own /etc, /run and /var/lib, and writes the files of API server and kubectl."""
    holds(MARK in os.environ, "the mounts need namespaces of their own")
    # Without root, some files of /etc are unreadable. No tool needs them.
    attempt("cp", "--recursive", "--no-dereference", "/etc", "etc")
    call("mount", "--bind", "etc", "/etc")
    for directory in ("/run", "/var/lib"):
        call("mount", "--types", "tmpfs", "none", directory)
    POD.parent.mkdir(parents=True, exist_ok=True)
    Path("deploy").symlink_to(ROOT / "deploy")

    unit = dict(re.findall(r"^(\w+)=(.*)$", UNIT.read_text().replace("\\\n", ""), re.MULTILINE))
    command = unit["ExecStart"].replace("/usr/bin/meridian", str(binary))
    systemctl = Path("bin/systemctl").absolute()
    systemctl.parent.mkdir()
    systemctl.touch(0o700)
    options = unit["EnvironmentFile"]
    systemctl.write_text(SYSTEMCTL.format(socket=SOCKET, options=options, unprivileged=UNPRIVILEGED, command=command))
    os.environ["PATH"] = f"{systemctl.parent}:{os.environ['PATH']}"

    token = secrets.token_hex(16)
    call("openssl", "genrsa", "-out", "sa.key", "2048")
    Path("tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    authority = Path("certs/apiserver.crt").absolute()
    kubectl("config", "set-cluster", "test", "--server=https://127.0.0.1:6443", f"--certificate-authority={authority}")
    kubectl("config", "set-credentials", "test", f"--token={token}")
    kubectl("config", "set-context", "test", "--cluster=test", "--user=test")
    kubectl("config", "use-context", "test")


def kubectl(*arguments: object, **options: object) -> str:
    return call("kubectl", *arguments, **options)


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    """Polls once a second, because each poll starts a program."""
    eventually(what, lambda: condition() or time.sleep(1), PATIENCE_SECONDS)


def is_ready() -> bool:
    return attempt("kubectl", "get", "--raw=/readyz").returncode == 0


@contextmanager
def api_server(*arguments: str) -> Iterator[None]:
    with server(*API_SERVER.split(), *arguments) as process:
        wait_until("kube-apiserver is ready or has ended", lambda: process.poll() is not None or is_ready())
        equal(process.poll(), None, "exit code of kube-apiserver")
        yield


def password(name: str) -> str:
    return f"the-password-of-{name}"


def create(name: str) -> None:
    kubectl("create", "secret", "generic", name, f"--from-literal=password={password(name)}")


def stored(name: str) -> tuple[bytes, int]:
    """Returns what etcd has for a Secret, and the revision of its last write."""
    (row,) = json.loads(call("etcdctl", "get", f"/registry/secrets/default/{name}", "--write-out=json"))["kvs"]
    return base64.b64decode(row["value"]), row["mod_revision"]


def is_plain(name: str) -> bool:
    return password(name).encode() in stored(name)[0]


def has_key_id(name: str, key_id: str) -> bool:
    value = stored(name)[0]
    return value.startswith(b"k8s:enc:kms:v2:meridian:") and key_id.encode() in value and not is_plain(name)


def rewrite(name: str) -> None:
    """Writes a Secret without changes. The API server stores it only if it is stale."""
    kubectl("replace", "--filename=-", input=kubectl("get", "secret", name, "--output=json"))


def check_readable(*names: str) -> None:
    for name in names:
        found = kubectl("get", "secret", name, "--output=jsonpath={.data.password}")
        equal(base64.b64decode(found).decode(), password(name))


def static_pod() -> list[str]:
    """Lets the API server validate the manifest, and returns the arguments of its container."""
    PAGE.follow("Run the plugin as a static pod")
    kubectl("create", "serviceaccount", "default", "--namespace=kube-system")
    pod = kubectl("create", f"--filename={POD}", "--dry-run=server", "--validate=strict", "--output=json")
    return json.loads(pod)["spec"]["containers"][0]["args"]


def service_accounts(cluster: Installed) -> None:
    ACCESS.follow("Trust service account tokens")
    (issuer,) = [block for block in blocks(ACCESS.path, "toml") if "cluster-keys.json" in block]
    for region in HOSTS:
        shutil.copy("cluster-keys.json", cluster.directory / region)
        with open(cluster.directory / region / "node.toml", "a") as file:
            file.write(f"\n{issuer}")
        cluster.stop(region)
        cluster.start(region)
    ACCESS.follow("Give a service account a role")


def encrypt_and_rotate(key: str, current_material: Callable[[], str]) -> None:
    first = current_material()
    create("first")
    holds(has_key_id("first", f"{key}/{first}") and is_plain("before"), "a new Secret is encrypted")
    PAGE.follow("Rewrite the Secrets")
    holds(has_key_id("before", f"{key}/{first}"), "an earlier Secret is encrypted")
    PAGE.follow("Rotate the key")
    eventually("the key has new material", lambda: current_material() != first)
    moves("before", f"{key}/{current_material()}")


def moves(name: str, key_id: str) -> None:
    """Waits until the running API server stores a Secret under this `key_id`."""

    def has_moved() -> bool:
        # While /readyz is polled, the API server calls Status every 20 s instead of every 60 s.
        if is_ready():
            rewrite(name)
        return has_key_id(name, key_id)

    wait_until(f"the API server uses {key_id}", has_moved)


def lose_regions(cluster: Installed) -> None:
    """Restarts the API server, which then has no keys in memory, beside a frozen and beside a dead first Region."""
    wait_until("the plugin is ready", lambda: not attempt("meridian", "health", "--address=127.0.0.1:8740").returncode)
    revision = stored("before")[1]
    for fault in (signal.SIGSTOP, signal.SIGKILL):
        print(f"   {US} gets {fault.name}", flush=True)
        cluster.nodes[US].send_signal(fault)
        with api_server(ENCRYPTION):
            check_readable("before", "first")
            rewrite("before")
            equal(stored("before")[1], revision, "a failover makes no Secret stale")
            create(fault.name.lower())
            holds(not is_plain(fault.name.lower()), "a new Secret is encrypted")
            calls = re.findall(r"^apiserver_envelope_encryption_kms_operations\w+_count{(.*)}", metrics(), re.MULTILINE)
            holds(any("Decrypt" in labels for labels in calls), f"the API server has called Decrypt: {calls}")
            holds(all('grpc_status_code="OK"' in labels for labels in calls), f"no call has failed: {calls}")
            if fault == signal.SIGKILL:
                lose_last_region(cluster)
    cluster.stop(US)
    cluster.start(US)


def metrics() -> str:
    return kubectl("get", "--raw=/metrics")


def lose_last_region(cluster: Installed) -> None:
    print(f"   {EU} gets SIGKILL", flush=True)
    cluster.stop(EU, signal.SIGKILL)
    wait_until("the API server reports the outage", lambda: not is_ready())
    reason = attempt("kubectl", "get", "--raw=/healthz/kms-providers").stderr
    holds(f"{US}: " in reason and f"{EU}: " in reason, reason)
    check_readable("before")
    cluster.start(EU)
    wait_until("the API server recovers", is_ready)


def change_key(cluster: Installed) -> None:
    us, eu = cluster.kms(US), cluster.kms(EU)
    new = os.environ["NEW"] = us.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    replicate(us, eu, new)
    policy = Path("secrets.json").read_text().replace(os.environ["KEY"], new)
    Path("new.json").write_text(policy)
    put = ["identity", "policy", "put", "kubernetes", "new", "--document=new.json"]
    call("meridian", *put, "--cluster=prod/cluster.toml")
    PAGE.follow("Change the key")
    with api_server(ENCRYPTION):
        check_readable("before", "first", "sigstop", "sigkill")
        moves("first", f"{new}/{material(us, new)}")
