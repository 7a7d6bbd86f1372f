"""A real kube-apiserver with etcd on loopback, and Docker in the place of the kubelet."""

import base64
import json
import os
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness.checks import eventually

from .tools import HELM, PORT, attempt, call, from_conda

PROGRAMS = from_conda(HELM, "kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16")
NAMESPACE = "kms"
START_SECONDS = 300


class ApiServer:
    """Has one namespace, which enforces the pod security level `restricted`."""

    def __init__(self, work: Path) -> None:
        self.work = work
        self.environment = {"HOME": str(work), "KUBECONFIG": str(work / "kubeconfig")}

    def attempt(self, program: str, *arguments: object, **options: object) -> subprocess.CompletedProcess[str]:
        return attempt(PROGRAMS / program, *arguments, env=self.environment, **options)

    def call(self, program: str, *arguments: object, **options: object) -> str:
        return call(PROGRAMS / program, *arguments, env=self.environment, **options)

    def create(self, manifest: dict) -> dict:
        return json.loads(self.call("kubectl", "create", "-f-", "-ojson", input=json.dumps(manifest)))

    def get(self, kind: str, name: str) -> dict:
        return json.loads(self.call("kubectl", "get", kind, name, "-ojson"))

    def put_secret(self, name: str, *files: object) -> None:
        """Creates or updates a Secret, from arguments of `--from-file`."""
        sources = [f"--from-file={file}" for file in files]
        manifest = self.call("kubectl", "create", "secret", "generic", name, *sources, "--dry-run=client", "-ojson")
        self.call("kubectl", "apply", "--server-side", "-f-", input=manifest)

    def stub(self, group: str, kind: str) -> None:
        """Defines a custom resource that accepts every field."""
        plural = f"{kind.lower()}s"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        version = {"name": "v1", "served": True, "storage": True, "schema": schema}
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]}
        head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
        self.create(head | {"metadata": {"name": f"{plural}.{group}"}, "spec": spec})
        eventually(f"{kind} is served", lambda: self.attempt("kubectl", "get", plural).returncode == 0)


@contextmanager
def api_server(work: Path) -> Iterator[ApiServer]:
    etcd, peer, token = f"http://127.0.0.1:{PORT + 2}", f"http://127.0.0.1:{PORT + 3}", secrets.token_hex(16)
    call("openssl", "genrsa", "-out", work / "sa.key", "2048")
    (work / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    commands = [
        f"etcd --data-dir=etcd --listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls={peer}",
        f"""kube-apiserver --etcd-servers={etcd} --bind-address=127.0.0.1 --secure-port={PORT + 4} --cert-dir=certs
            --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24
            --token-auth-file=tokens.csv --authorization-mode=RBAC --service-account-key-file=sa.key
            --service-account-issuer=https://kubernetes.default.svc --service-account-signing-key-file=sa.key""",
    ]
    cluster = {"server": f"https://127.0.0.1:{PORT + 4}", "certificate-authority": str(work / "certs/apiserver.crt")}
    configuration = {
        "current-context": "test",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
    }
    (work / "kubeconfig").touch(0o600)
    (work / "kubeconfig").write_text(json.dumps(configuration))
    with ExitStack() as running:
        for program, *arguments in map(str.split, commands):
            log = running.enter_context(open(work / f"{program}.log", "w"))
            process = subprocess.Popen([PROGRAMS / program, *arguments], cwd=work, stdout=log, stderr=log)
            running.callback(running.enter_context(process).kill)
        server = ApiServer(work)
        ready = ["kubectl", "get", "--raw=/readyz"]
        eventually("kube-apiserver is ready", lambda: server.attempt(*ready).returncode == 0, START_SECONDS)
        server.call("kubectl", "create", "namespace", NAMESPACE)
        server.call("kubectl", "label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        server.call("kubectl", "create", "serviceaccount", "default")
        yield server


def pod_of(stateful_set: dict) -> dict:
    """Returns the pod that the controller of a StatefulSet would create."""
    name, template = f"{stateful_set['metadata']['name']}-0", stateful_set["spec"]["template"]
    claims = [claim["metadata"]["name"] for claim in stateful_set["spec"]["volumeClaimTemplates"]]
    volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{name}"}} for claim in claims]
    spec = template["spec"] | {"volumes": template["spec"]["volumes"] + volumes}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": template["metadata"] | {"name": name}, "spec": spec}


def mount_volumes(server: ApiServer, pod: dict) -> Path:
    """Writes or updates a pod's volumes with the kubelet's owners, modes and links. Returns their parent."""
    parent, group = server.work / pod["metadata"]["name"], pod["spec"]["securityContext"]["fsGroup"]
    for volume in pod["spec"]["volumes"]:
        directory = parent / volume["name"]
        version = directory / (f"..{secrets.token_hex(4)}" if "secret" in volume else "lost+found")
        for made in [directory, version]:
            made.mkdir(parents=True, exist_ok=True)
            os.chown(made, 0, group)
            made.chmod(0o2770)
        if "secret" not in volume:
            continue
        for name, contents in server.get("secret", volume["secret"]["secretName"])["data"].items():
            (version / name).write_bytes(base64.b64decode(contents))
            (version / name).chmod(volume["secret"]["defaultMode"] | 0o440)
            if not (directory / name).is_symlink():
                (directory / name).symlink_to(f"..data/{name}")
        (directory / "..data_tmp").symlink_to(version.name)
        (directory / "..data_tmp").replace(directory / "..data")
    return parent


def docker_arguments(server: ApiServer, pod: dict) -> list[str]:
    """Returns the arguments of `docker run` for a pod's user, privileges, mounts, environment, image and command."""
    [container], user = pod["spec"]["containers"], pod["spec"]["securityContext"]
    limits, volumes = container["securityContext"], mount_volumes(server, pod)
    return [
        f"--user={user['runAsUser']}:{user['runAsGroup']}",
        f"--group-add={user['fsGroup']}",
        f"--read-only={limits['readOnlyRootFilesystem']}",
        f"--security-opt=no-new-privileges={not limits['allowPrivilegeEscalation']}".lower(),
        *(f"--cap-drop={name}" for name in limits["capabilities"]["drop"]),
        *(f"--env={variable['name']}={variable['value'].replace('$$', '$')}" for variable in container.get("env", [])),
        *(
            f"--volume={volumes / mount['name']}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
            for mount in container["volumeMounts"]
        ),
        "--no-healthcheck",
        container["image"],
        *container["args"],
    ]
