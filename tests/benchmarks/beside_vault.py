"""Compares a node with Vault's transit engine: `python -m benchmarks.beside_vault MERIDIAN [PATTERN]`.

Both serve TLS and write an audit log. Vault has Raft storage and a file audit device, which it does not sync. The
servers share the first core and take turns; wrk sends the requests from the second one. PATTERN selects cases by name.
Needs `vault` and `wrk` on the PATH. The script has a network of its own, so Vault can reach no other machine.
"""

import base64
import json
import os
import re
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

from botocore.credentials import Credentials

from harness.alone import alone
from harness.checks import eventually
from harness.cluster import die_with_parent
from harness.installed import API_PORT, Installed
from harness.load import TLS_GROUP
from harness.regions import US
from harness.wrk import Request, Result, Wrk, kms_request

ROUNDS, SECONDS = 3, 2
HOST = "127.0.0.1"
NODE, VAULT = f"https://{HOST}:{API_PORT}/", f"https://{HOST}:8200/v1/"
VAULT_CONFIG = """
disable_mlock = true
api_addr = "https://{host}:8200"
cluster_addr = "https://{host}:8201"
storage "raft" {{ path = "{work}" }}
listener "tcp" {{
  address = "{host}:8200"
  tls_cert_file = "{node}/node.pem"
  tls_key_file = "{node}/node-key.pem"
}}
"""


@dataclass(frozen=True)
class Case:
    """The same work for both servers: an operation of KMS, and a path of the transit engine if it has one."""

    name: str
    operation: str
    body: dict[str, Any]
    path: str | None = None
    vault_body: dict[str, Any] = field(default_factory=dict)
    connections: int = 16


class Vault:
    """A client of a running Vault."""

    def __init__(self, pid: int, authority: Path) -> None:
        self.pid, self.token = pid, ""
        self.tls = ssl.create_default_context(cafile=authority)
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls)
        )

    def call(self, path: str, body: dict[str, Any] | None = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        with self.opener.open(
            urllib.request.Request(VAULT + path, data, {"X-Vault-Token": self.token}), None, 60
        ) as it:
            return json.loads(it.read() or "{}")

    def answers(self, path: str) -> bool:
        try:
            self.call(path)
        except OSError:
            return False
        return True

    def prepare(self, audit_log: Path) -> None:
        """Creates the keys, and continues with a token that may only use them."""
        eventually("Vault listens", lambda: self.answers("sys/init"))
        made = self.call("sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.token = made["root_token"]
        self.call("sys/unseal", {"key": made["keys"][0]})
        eventually("Vault is active", lambda: self.answers("sys/health"))
        self.call("sys/mounts/transit", {"type": "transit"})
        self.call("sys/audit/file", {"type": "file", "options": {"file_path": str(audit_log)}})
        for kind in ("aes256-gcm96", "ecdsa-p256", "ed25519", "rsa-2048"):
            self.call(f"transit/keys/{kind}", {"type": kind})
        self.call("sys/policies/acl/use", {"policy": 'path "transit/*" { capabilities = ["create", "update"] }'})
        self.token = self.call("auth/token/create", {"policies": ["use"], "ttl": "24h"})["auth"]["client_token"]


@contextmanager
def running_vault(cluster: Installed) -> Iterator[Vault]:
    work = Path(cluster.work.name) / "vault"
    work.mkdir()
    (work / "config.hcl").write_text(VAULT_CONFIG.format(host=HOST, work=work, node=cluster.directory / US))
    command = ["vault", "server", f"-config={work}/config.hcl", "-log-level=error"]
    environment = {"PATH": os.environ["PATH"], "HOME": str(work), "CHECKPOINT_DISABLE": "1"}
    print(subprocess.run(["vault", "version"], env=environment, check=True, capture_output=True, text=True).stdout)
    process = subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, preexec_fn=die_with_parent)
    try:
        vault = Vault(process.pid, cluster.authority)
        vault.prepare(work / "audit.log")
        yield vault
    finally:
        process.kill()
        process.wait()


def cases(kms: Any, vault: Vault) -> list[Case]:
    def text(data: bytes) -> str:
        return base64.b64encode(data).decode()

    def sign(name: str, spec: str, algorithm: str, path: str | None = None) -> Case:
        key_id = kms.create_key(KeySpec=spec, KeyUsage="SIGN_VERIFY")["KeyMetadata"]["KeyId"]
        body = {"KeyId": key_id, "Message": small, "SigningAlgorithm": algorithm}
        return Case(f"Sign, {name}", "Sign", body, path, {"input": small})

    def encrypt(name: str, plaintext: str, connections: int = 16) -> Case:
        body = {"KeyId": key, "Plaintext": plaintext}
        return Case(f"Encrypt, {name}", "Encrypt", body, "encrypt/aes256-gcm96", {"plaintext": plaintext}, connections)

    small, key = text(bytes(32)), kms.create_key()["KeyMetadata"]["KeyId"]
    ours = {"CiphertextBlob": text(kms.encrypt(KeyId=key, Plaintext=bytes(32))["CiphertextBlob"])}
    theirs = {"ciphertext": vault.call("transit/encrypt/aes256-gcm96", {"plaintext": small})["data"]["ciphertext"]}
    data_key = {"KeyId": key, "NumberOfBytes": 32}
    return [
        encrypt("32 bytes", small),
        encrypt("32 bytes, 1 connection", small, 1),
        encrypt("4 KiB", text(bytes(4096))),
        Case("Decrypt, 32 bytes", "Decrypt", ours, "decrypt/aes256-gcm96", theirs),
        Case("GenerateDataKey", "GenerateDataKey", data_key, "datakey/plaintext/aes256-gcm96"),
        sign("P-256", "ECC_NIST_P256", "ECDSA_SHA_256", "sign/ecdsa-p256"),
        sign("secp256k1", "ECC_SECG_P256K1", "ECDSA_SHA_256"),
        sign("Ed25519", "ECC_NIST_EDWARDS25519", "ED25519_SHA_512", "sign/ed25519"),
        sign("RSA-2048", "RSA_2048", "RSASSA_PSS_SHA_256", "sign/rsa-2048"),
    ]


def columns(results: list[Result]) -> str:
    cpu, rate, p99, p999 = (median(getattr(it, name) for it in results) for name in ("cpu", "rate", "p99", "p999"))
    return f"{rate:8.0f}{cpu:8.0f}{p99 / 1e3:8.1f}{p999 / 1e3:9.1f}"


def compare(case: Case, cluster: Installed, vault: Vault, wrk: Wrk) -> str:
    our_request = kms_request(case.operation, case.body).signed(NODE, Credentials(*cluster.credentials()), "kms", US)
    their_request = Request({"X-Vault-Token": vault.token}, case.vault_body)

    ours, theirs = [], []
    for _ in range(ROUNDS):
        ours.append(wrk.run([cluster.nodes[US].pid], NODE, [our_request], case.connections))
        if case.path:
            theirs.append(wrk.run([vault.pid], f"{VAULT}transit/{case.path}", [their_request], case.connections))
    if not theirs:
        return columns(ours)
    ratio = median(one.rate / other.rate for one, other in zip(ours, theirs, strict=True))
    return f"{columns(ours)}  {columns(theirs)}{ratio:7.1f}"


def main() -> None:
    binary, pattern = (*sys.argv[1:], "")[:2]
    cores = sorted(os.sched_getaffinity(0))
    # The servers inherit the core, and start as many workers as they would on a machine with one.
    os.sched_setaffinity(0, cores[:1])
    with Installed(binary, {US: HOST}) as cluster, running_vault(cluster) as vault:
        cluster.start(US)
        wrk = Wrk(Path(cluster.work.name), cores[-1], SECONDS)
        heads = f"{'per s':>8}{'CPU µs':>8}{'p99 ms':>8}{'p99.9 ms':>9}"
        print(f"{f'TLS 1.3, {TLS_GROUP}':32}{'Meridian':>33}  {'Vault':>33}\n{'':32}{heads}  {heads}{'ratio':>7}")
        for case in cases(cluster.client("kms", US, NODE), vault):
            if re.search(pattern, case.name):
                print(f"{case.name:32}{compare(case, cluster, vault, wrk)}", flush=True)


if __name__ == "__main__":
    alone("benchmarks.beside_vault")
    main()
