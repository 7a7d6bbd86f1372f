"""Measures the CPU time of Encrypt through every interface, and with unusual inputs.

Usage: `python -m benchmarks.ways_in MERIDIAN [PATTERN]`. PATTERN selects rows by name. Needs `wrk`.

The node, the agent and the plugin share the first core, and the load comes from the second one. Each figure is also
given relative to a plain request in the same run.
"""

import base64
import json
import os
import re
import resource
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
from botocore.credentials import Credentials

from acceptance import xks
from harness.agent import Agent
from harness.alone import alone
from harness.checks import eventually
from harness.cluster import die_with_parent, output_of
from harness.installed import API_PORT, Installed
from harness.load import for_each
from harness.regions import ACCOUNT, US, create
from harness.wrk import Request, Wrk, cpu_microseconds, kms_request

HOST = "127.0.0.2"
NODE = f"https://{HOST}:{API_PORT}/"
SECONDS, CONNECTIONS = 5, 16
KEYS, STATEMENTS, GRANTS = 10_000, 100, 1_000
PLAINTEXT = base64.b64encode(bytes(32)).decode()
ROOT = f"arn:aws:iam::{ACCOUNT}:root"
COMMANDS = [
    ("status",),
    ("keys", "list"),
    ("audit", "search", "--operation", "CreateGrant"),
    ("audit", "verify"),
]


def document(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class Region:
    """One Region with a key, and a user that has a certificate and may encrypt. Each method measures one row in µs."""

    def __init__(self, cluster: Installed, cores: Sequence[int]) -> None:
        self.cluster, self.server_core = cluster, cores[0]
        self.wrk = Wrk(Path(cluster.work.name), cores[-1], SECONDS)
        self.pid, self.kms = cluster.nodes[US].pid, cluster.kms(US)
        self.administrator = Credentials(*cluster.credentials())
        self.key = eventually("a key", lambda: create(self.kms))

        policy = cluster.directory / "policy.json"
        policy.write_text(document({"Effect": "Allow", "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": "*"}))
        output_of(cluster.binary, "certificates", "principal", str(cluster.directory), "app")
        cluster.run("identity", "user", "create", "app", "--certificate", "spiffe://clients/principal/app")
        cluster.run("identity", "policy", "put", "app", "use", "--document", str(policy))
        self.certificate = str(cluster.directory / "principal-app.pem")

    def _encrypt(self, key: str, credentials: Credentials, url: str = NODE, **members: Any) -> Request:
        request = kms_request("Encrypt", {"KeyId": key, "Plaintext": PLAINTEXT, **members})
        return request.signed(url, credentials, "kms", US)

    def _send(self, requests: Sequence[Request]) -> float:
        return self.wrk.run([self.pid], NODE, requests, CONNECTIONS).cpu

    def plain(self) -> float:
        return self._send([self._encrypt(self.key, self.administrator)])

    def bench(self, protocol: str) -> float:
        command = ["bench", "--config", str(self.cluster.directory / US / "node.toml"), "--key", self.key]
        command += ["--principal", self.certificate, "--protocol", protocol, "--duration", f"{SECONDS}s"]
        printed = output_of(self.cluster.binary, *command, "--server-name", HOST, "--output", "json")
        return float(json.loads(printed)[0]["node"]["cpu_us_per_request"])

    def agent(self) -> float:
        os.sched_setaffinity(0, [self.server_core])
        with Agent(self.cluster) as agent:
            os.sched_setaffinity(0, [self.wrk.core])
            agent.await_usable(US)
            request = self._encrypt(self.key, self.administrator, f"{agent.url}/")
            return self.wrk.run([self.pid, agent.process.pid], f"{agent.url}/", [request], CONNECTIONS).cpu

    def external_key_store(self) -> float:
        credentials = xks.credentials_in(self.cluster.run("identity", "access-key", "create", "app", "--xks"))
        url = f"https://{HOST}:{xks.PORT}{xks.PATH}/keys/{self.key}/encrypt"
        body = {"requestMetadata": xks.METADATA, "plaintext": PLAINTEXT, "encryptionAlgorithm": "AES_GCM"}
        request = Request({}, body).signed(url, Credentials(*credentials), "kms-xks-proxy", US)
        return self.wrk.run([self.pid], url, [request], CONNECTIONS).cpu

    def kubernetes_plugin(self) -> float:
        socket = Path(self.cluster.work.name) / "kms.sock"
        command = ["taskset", "-c", str(self.server_core), self.cluster.binary, "kubernetes-plugin", "--key", self.key]
        command += ["--socket", str(socket), "--cluster", self.cluster.file, "--principal", self.certificate]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL, preexec_fn=die_with_parent) as plugin:
            try:
                eventually("the plugin listens", socket.exists)
                before = cpu_microseconds([self.pid, plugin.pid])
                calls = call_plugin(socket)
                return (cpu_microseconds([self.pid, plugin.pid]) - before) / calls
            finally:
                plugin.terminate()

    def session_with_grant(self) -> float:
        """The key has many other grants, and each request has an encryption context of its own."""
        iam, sts = (self.cluster.client(service, US, NODE) for service in ("iam", "sts"))
        trust = document({"Effect": "Allow", "Principal": {"AWS": ROOT}, "Action": "sts:AssumeRole"})
        role = iam.create_role(RoleName="job", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        key = create(self.kms)

        def grant(connection: Any, tenant: int) -> None:
            constraints = {"EncryptionContextSubset": {"tenant": str(tenant)}}
            members = {"KeyId": key, "GranteePrincipal": role, "Operations": ["Encrypt"], "Constraints": constraints}
            connection.send("CreateGrant", members)

        for_each(self.cluster, US, range(GRANTS), grant)
        issued = sts.assume_role(RoleArn=role, RoleSessionName="nightly")["Credentials"]
        session = Credentials(issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"])
        contexts = [{"tenant": str(number % GRANTS), "object": f"invoices/{number}.pdf"} for number in range(KEYS)]
        return self._send([self._encrypt(key, session, EncryptionContext=context) for context in contexts])

    def large_policy(self) -> float:
        """Each statement but the first is for one tenant."""
        allow = {"Effect": "Allow", "Principal": {"AWS": ROOT}, "Resource": "*"}
        statements = [allow | {"Action": ["kms:Put*", "kms:Describe*"]}]
        for tenant in range(STATEMENTS):
            condition = {"StringLike": {"kms:EncryptionContext:tenant": f"tenant-{tenant}-*"}}
            statements.append(allow | {"Action": ["kms:Decrypt", "kms:Encrypt"], "Condition": condition})
        key = create(self.kms, Policy=document(*statements))

        contexts = [{"tenant": f"tenant-{tenant}-eu"} for tenant in range(STATEMENTS)]
        return self._send([self._encrypt(key, self.administrator, EncryptionContext=context) for context in contexts])

    def many_keys(self) -> float:
        def created(connection: Any, _: int) -> str:
            return str(connection.send("CreateKey", {}).json["KeyMetadata"]["KeyId"])

        keys = for_each(self.cluster, US, range(KEYS), created)
        requests = [self._encrypt(key, self.administrator) for key in keys]
        # The first use of a key loads its material and is stored.
        self._send(requests)
        return self._send(requests)

    def new_connections(self) -> float:
        request = self._encrypt(self.key, self.administrator)
        return self._send([Request(request.headers | {"Connection": "close"}, request.body)])


def call_plugin(socket: Path) -> int:
    """Encrypts as an API server does, and returns the number of calls."""
    end = time.monotonic() + SECONDS
    with grpc.insecure_channel(f"unix://{socket}", [("grpc.default_authority", "localhost")]) as channel:
        encrypt = channel.unary_unary("/v2.KeyManagementService/Encrypt")

        def client(_: int) -> int:
            calls = 0
            while time.monotonic() < end:
                # An EncryptRequest with a plaintext of 32 bytes.
                encrypt(b"\x0a\x20" + bytes(32), timeout=30)
                calls += 1
            return calls

        with ThreadPoolExecutor(CONNECTIONS) as pool:
            return sum(pool.map(client, range(CONNECTIONS)))


def command_milliseconds(region: Region, command: Sequence[str]) -> float:
    """Returns the CPU time of a command and of the node."""

    def used() -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return (children.ru_utime + children.ru_stime) * 1e3 + cpu_microseconds([region.pid]) / 1e3

    before = used()
    region.cluster.run(*command)
    return used() - before


def main() -> None:
    binary, pattern = (*sys.argv[1:], "")[:2]
    cores = sorted(os.sched_getaffinity(0))
    # The node inherits the core, and starts as many workers as it would on a machine with one.
    os.sched_setaffinity(0, cores[:1])
    with Installed(binary, {US: HOST}) as cluster:
        cluster.configure(US, f'xks.listen = "{HOST}:{xks.PORT}"')
        cluster.start(US)
        os.sched_setaffinity(0, cores[-1:])
        region = Region(cluster, cores)

        rows: dict[str, Callable[[], float]] = {
            "HTTP/2": lambda: region.bench("http2"),
            "gRPC": lambda: region.bench("grpc"),
            "agent, with the node": region.agent,
            "external key store": region.external_key_store,
            "Kubernetes plugin, with the node": region.kubernetes_plugin,
            f"a role's session, one of {GRANTS:,} grants": region.session_with_grant,
            f"a key policy of {STATEMENTS} statements": region.large_policy,
            f"{KEYS:,} keys in use": region.many_keys,
            "a new TLS connection for each call": region.new_connections,
        }
        plain = region.plain()
        print(f"{'Encrypt, 32 bytes':40}{'CPU µs':>8}{'relative':>10}\n{'HTTP/1.1':40}{plain:8.0f}{1:10.1f}")
        for name, measure in rows.items():
            if re.search(pattern, name):
                cpu = measure()
                print(f"{name:40}{cpu:8.0f}{cpu / plain:10.1f}", flush=True)

        print(f"\n{'afterwards, with the node':40}{'CPU ms':>8}")
        for command in COMMANDS:
            if re.search(pattern, " ".join(command)):
                print(f"{' '.join(command):40}{command_milliseconds(region, command):8.0f}", flush=True)


if __name__ == "__main__":
    alone("benchmarks.ways_in")
    main()
