"""Calls the external key store of a cluster from `meridian init` as AWS KMS does: `python -m acceptance.xks MERIDIAN`.

The expectations are those of AWS's specification. docs/integrations.md does the set-up, with curl as a second signer.
"""

import base64
import hashlib
import http.client
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from harness.alone import alone
from harness.checks import about, claim, equal, eventually, holds, refused, run
from harness.importing import import_material
from harness.installed import API_PORT, OPERATIONS_PORT, Installed
from harness.page import blocks, follow
from harness.regions import session

US, EU, AP = "us-east-1", "eu-west-1", "ap-southeast-1"
HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
PORT, PATH = 8750, "/meridian/kms/xks/v1"
PAGE = Path(__file__).parent.parent.parent / "docs" / "integrations.md"
METADATA = {
    "awsPrincipalArn": "arn:aws:iam::444455556666:role/orders",
    "kmsKeyArn": "arn:aws:kms:ca-central-1:444455556666:key/1",
    "kmsOperation": "AnOperationOfTheFuture",
    "kmsRequestId": "no UUID",
    "aMemberOfTheFuture": {"tags": [1]},
}
PARTS = ("ciphertext", "ciphertextMetadata", "initializationVector", "authenticationTag")
Answer = tuple[int, dict[str, Any]]

# Set by `main` and the first claim.
cluster: Installed
own: tuple[str, str]
key: str


def text(data: bytes) -> str:
    return base64.b64encode(data).decode()


def send(
    region: str, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None, client: str = ""
) -> tuple[int, bytes]:
    context = ssl.create_default_context(cafile=cluster.authority)
    if client:
        context.load_cert_chain(client)
    connection = http.client.HTTPSConnection(HOSTS[region], PORT, context=context, timeout=30)
    try:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def post(
    path: str, body: Any, region: str = US, credentials: tuple[str, ...] | None = None, service: str = "kms-xks-proxy"
) -> Answer:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    request = AWSRequest("POST", f"https://{HOSTS[region]}:{PORT}{path}", {"Content-Type": "application/json"}, data)
    SigV4Auth(Credentials(*(credentials or own)), service, "ca-central-1").add_auth(request)
    status, answer = send(region, "POST", path, data, dict(request.headers))
    return status, json.loads(answer)


def call(operation: str, key_id: str = "", region: str = US, **members: Any) -> Answer:
    body = {"requestMetadata": METADATA, "encryptionAlgorithm": "AES_GCM", **members}
    return post(f"{PATH}/keys/{key_id or key}/{operation}", {k: v for k, v in body.items() if v is not None}, region)


def health(region: str = US, **options: Any) -> Answer:
    return post(
        f"{PATH}/health",
        {"requestMetadata": {"kmsOperation": "KmsHealthCheck", "kmsRequestId": "1"}},
        region,
        **options,
    )


def fails(answer: Answer, status: int, name: str) -> None:
    equal((answer[0], answer[1].get("errorName")), (status, name), str(answer))
    holds(re.fullmatch(r"[ -~]{1,511}", answer[1]["errorMessage"]), f"the message of {answer}")


def encrypt(plaintext: bytes, data: bytes = b"data", key_id: str = "", region: str = US) -> dict[str, str]:
    """Returns the members with which the ciphertext decrypts."""
    status, answer = call("encrypt", key_id, region, plaintext=text(plaintext), additionalAuthenticatedData=text(data))
    equal((status, sorted(answer)), (200, sorted(PARTS)), str(answer))
    return {**answer, "additionalAuthenticatedData": text(data)}


def decrypts(sealed: dict[str, str], plaintext: bytes, region: str, key_id: str = "") -> None:
    equal(call("decrypt", key_id, region, **sealed), (200, {"plaintext": text(plaintext)}), region)


def new_key(policy: str = "", **options: Any) -> str:
    policy = policy or (Path(cluster.work.name) / "policy.json").read_text()
    return cluster.kms(US).create_key(Policy=policy, **options)["KeyMetadata"]["KeyId"]


def credentials_in(file: str) -> tuple[str, str]:
    content = json.loads(file)
    equal(content["XksProxyUriPath"], PATH)
    credential = content["XksProxyAuthenticationCredential"]
    holds(re.fullmatch(r"[A-Z2-7]{20,30}", credential["AccessKeyId"]), "the form of the ID")
    holds(re.fullmatch(r"[A-Za-z0-9+/=]{43,64}", credential["RawSecretAccessKey"]), "the form of the secret")
    return credential["AccessKeyId"], credential["RawSecretAccessKey"]


def is_enabled(region: str, key_id: str = "") -> bool:
    return call("metadata", key_id, region)[1].get("keyStatus") == "ENABLED"


@claim
def the_page_works_with_curl() -> None:
    global own, key
    access_key, secret_key = cluster.credentials()
    programs = Path(cluster.work.name) / "bin"
    programs.mkdir()
    (programs / "meridian").symlink_to(Path(cluster.binary).resolve())
    environment = {
        "PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "MERIDIAN_CLUSTER": cluster.file,
        "AWS_ENDPOINT_URL": f"https://{HOSTS[US]}:{API_PORT}",
        "AWS_CA_BUNDLE": str(cluster.authority),
        "CURL_CA_BUNDLE": str(cluster.authority),
        "AWS_DEFAULT_REGION": US,
        "AWS_ACCESS_KEY_ID": access_key,
        "AWS_SECRET_ACCESS_KEY": secret_key,
        "AWS_EC2_METADATA_DISABLED": "true",
        "XKS": f"https://{HOSTS[US]}:{PORT}",
    }
    headings = ("Create a user and a key", "Decide who may use the key")
    follow(PAGE, cluster.work.name, environment, 120, *headings, talkative=True)
    own = credentials_in((Path(cluster.work.name) / "xks.json").read_text())
    key = cluster.kms(US).list_keys()["Keys"][0]["KeyId"]
    eventually("the replica is enabled", lambda: is_enabled(EU))


@claim
def health_and_metadata_have_the_members_of_the_specification() -> None:
    status, answer = health(EU)
    equal(
        (status, answer["xksProxyFleetSize"], answer["xksProxyVendor"], answer["ekmVendor"]),
        (200, 1, "Meridian", "Meridian"),
    )
    equal(answer["ekmFleetDetails"], [{"id": EU, "model": answer["xksProxyModel"], "healthStatus": "ACTIVE"}])
    equal(call("metadata"), (200, {"keySpec": "AES_256", "keyUsage": ["ENCRYPT", "DECRYPT"], "keyStatus": "ENABLED"}))
    equal(send(US, "GET", "/ping")[0], 200)


@claim
def the_largest_call_works_and_has_its_integrity_value() -> None:
    plaintext, data = os.urandom(4300), os.urandom(8192)
    long = {name: value.ljust(2048, "x") for name, value in METADATA.items() if name.endswith("Arn")}
    members = {"requestMetadata": METADATA | long, "additionalAuthenticatedData": text(data)}
    _, answer = call("encrypt", plaintext=text(plaintext), ciphertextDataIntegrityValueAlgorithm="SHA_256", **members)
    ciphertext, metadata, iv, tag = (base64.b64decode(answer[name]) for name in PARTS)
    equal([len(part) for part in (ciphertext, metadata, iv, tag)], [4300, 20, 12, 16])
    value = hashlib.sha256(data + metadata + iv + ciphertext + tag).digest()
    equal(answer.pop("ciphertextDataIntegrityValue"), text(value))
    decrypts(answer | members, plaintext, EU)
    fails(call("encrypt", plaintext=text(bytes(4301))), 501, "UnsupportedOperationException")
    fails(
        call("encrypt", plaintext="AA==", additionalAuthenticatedData=text(bytes(8193))),
        501,
        "UnsupportedOperationException",
    )
    fails(call("encrypt", plaintext="AA==", padding="x" * 70_000), 501, "UnsupportedOperationException")


def alterations(part: bytes) -> Iterator[bytes]:
    yield from (part[:at] + bytes([part[at] ^ 1]) + part[at + 1 :] for at in range(len(part)))
    yield from (part[:-1], part + bytes(4), b"")


@claim
def every_changed_byte_is_an_invalid_ciphertext() -> None:
    sealed = encrypt(b"attack at dawn")
    for name, value in sealed.items():
        for altered in alterations(base64.b64decode(value)):
            with about(f"{name} {altered.hex()}"):
                fails(call("decrypt", **sealed | {name: text(altered)}), 400, "InvalidCiphertextException")
    for name in ("ciphertextMetadata", "additionalAuthenticatedData"):
        fails(call("decrypt", **sealed | {name: None}), 400, "InvalidCiphertextException")
    fails(call("decrypt", new_key(), **sealed), 400, "InvalidCiphertextException")


@claim
def bad_input_gets_the_error_of_the_specification() -> None:
    for body in (
        b"",
        b"[]",
        b"{",
        b"\xff",
        b"[" * 5000,
        {},
        {"requestMetadata": {}},
        {"requestMetadata": {"kmsOperation": 1}},
    ):
        for path in ("health", f"keys/{key}/metadata", f"keys/{key}/encrypt", f"keys/{key}/decrypt"):
            fails(post(f"{PATH}/{path}", body), 400, "ValidationException")
    wrong = [{"plaintext": None}, {"plaintext": "é"}, {"plaintext": 1}, {"encryptionAlgorithm": None}]
    for members in [*wrong, {"encryptionAlgorithm": "AES_CBC"}, {"ciphertextDataIntegrityValueAlgorithm": "MD5"}]:
        fails(call("encrypt", **{"plaintext": "AA=="} | members), 400, "ValidationException")
    fails(call("decrypt", **encrypt(b"x") | {"authenticationTag": None}), 400, "ValidationException")
    for path in (
        "/",
        "/metrics",
        "/kms/xks/v1/health",
        f"{PATH}/keys/{key}",
        f"{PATH}/keys/{key}/sign",
        f"{PATH}/health/",
    ):
        fails(post(path, {}), 404, "InvalidUriPathException")
    equal(send(US, "GET", f"{PATH}/health")[0], 405)
    cluster.kms(US).create_alias(AliasName="alias/xks", TargetKeyId=key)
    for key_id in ("no_such_key", "alias/xks", "mrk-" + "0" * 32, key.upper()):
        fails(call("metadata", key_id), 404, "KeyNotFoundException")
    fails(call("metadata", region=AP), 404, "KeyNotFoundException")
    rsa = new_key(KeySpec="RSA_2048", KeyUsage="ENCRYPT_DECRYPT")
    equal(call("metadata", rsa)[1]["keySpec"], "RSA_2048")
    fails(call("encrypt", rsa, plaintext="AA=="), 400, "InvalidKeyUsageException")


@claim
def credentials_work_on_their_own_listener_only_and_two_at_once() -> None:
    ordinary = json.loads(cluster.run("identity", "access-key", "create", "aws-kms", "--output", "json"))
    others = [
        (ordinary["access_key_id"], ordinary["secret_access_key"]),
        cluster.credentials(),
        (own[0], "wrong"),
        (*own, "token"),
    ]
    for credentials in others:
        fails(health(credentials=credentials), 401, "AuthenticationFailedException")
    fails(health(service="kms"), 401, "AuthenticationFailedException")
    equal(send(US, "POST", f"{PATH}/health", b"{}")[0], 401)
    kms = session(US, *own).client("kms", endpoint_url=f"https://{HOSTS[US]}:{API_PORT}", verify=str(cluster.authority))
    refused("UnrecognizedClientException", None, kms.describe_key, KeyId=key)
    cluster.run("identity", "access-key", "delete", ordinary["access_key_id"])
    second = credentials_in(cluster.run("identity", "access-key", "create", "aws-kms", "--xks"))
    eventually("both work", lambda: health(EU, credentials=second)[0] == health(EU)[0] == 200)
    cluster.run("identity", "access-key", "delete", second[0])
    eventually("the deleted one fails", lambda: health(EU, credentials=second)[0] == 401)


@claim
def a_key_policy_admits_one_key_principal_or_service() -> None:
    policy = json.loads((Path(cluster.work.name) / "policy.json").read_text())
    del policy["Statement"][2:]
    for name in ("kmsKeyArn", "awsPrincipalArn", "kmsViaService", "awsSourceVpc", "awsSourceVpce", "kmsOperation"):
        policy["Statement"][1]["Condition"] = {"StringEquals": {f"xks:{name}": "this"}}
        key_id = new_key(json.dumps(policy))
        equal(call("encrypt", key_id, plaintext="AA==", requestMetadata=METADATA | {name: "this"})[0], 200, name)
        fails(call("encrypt", key_id, plaintext="AA=="), 403, "AccessDeniedException")
        fails(call("metadata", key_id), 403, "AccessDeniedException")
    policy["Statement"][1] |= {"Effect": "Deny", "Condition": {"StringEquals": {"xks:kmsKeyAnr": "this"}}}
    refused("MalformedPolicyDocumentException", None, new_key, policy=json.dumps(policy))


@claim
def the_pages_policy_admits_one_account_and_its_listener_needs_no_client_certificate() -> None:
    foreign = METADATA | {"kmsKeyArn": "arn:aws:kms:eu-west-1:999999999999:key/444455556666"}
    stranger = "arn:aws:iam::999999999999:role/backup.amazonaws.com"
    for caller in (stranger, "ec2.amazonaws.com", "AWS Internal", METADATA["awsPrincipalArn"]):
        for operation in ("encrypt", "metadata"):
            answer = call(operation, plaintext="AA==", requestMetadata=foreign | {"awsPrincipalArn": caller})
            fails(answer, 403, "AccessDeniedException")
        equal(call("encrypt", plaintext="AA==", requestMetadata=METADATA | {"awsPrincipalArn": caller})[0], 200)
    creating = METADATA | {"kmsKeyArn": None}
    equal(call("metadata", requestMetadata=creating)[0], 200)
    fails(call("metadata", requestMetadata=creating | {"awsPrincipalArn": stranger}), 403, "AccessDeniedException")
    equal(sorted(tomllib.loads(blocks(PAGE, "toml")[0])["xks"]), ["cert", "key", "listen"])


@claim
def signed_calls_are_found_by_the_id_of_aws_and_also_with_a_wrong_path() -> None:
    def found(*criteria: str) -> str:
        return cluster.run("audit", "search", "--region", EU, "--output", "json", *criteria)

    call("metadata", region=EU, requestMetadata=METADATA | {"kmsRequestId": "from-cloudtrail"})
    equal(found("--request-id", "from-cloudtrail").count("from-cloudtrail"), 1)
    equal(send(EU, "POST", "/kms/xks/v1/health")[0], 404)
    fails(post("/kms/xks/v1/health", {}, EU), 404, "InvalidUriPathException")
    records = found("--operation", "InvalidXksCall")
    equal((records.count("InvalidUriPathException"), records.count("user/aws-kms")), (1, 1), records)


@claim
def key_states_and_the_expiry_of_material_apply() -> None:
    kms, key_id = cluster.kms(US), new_key(Origin="EXTERNAL")
    holds(not is_enabled(US, key_id), "a key without material is disabled")
    material = os.urandom(32)
    import_material(kms, key_id, "SYMMETRIC_DEFAULT", material)
    sealed = encrypt(b"imported", key_id=key_id)
    kms.disable_key(KeyId=key_id)
    holds(not is_enabled(US, key_id), "a disabled key")
    fails(call("decrypt", key_id, **sealed), 400, "InvalidStateException")
    fails(call("encrypt", key_id, plaintext="AA=="), 400, "InvalidStateException")
    kms.enable_key(KeyId=key_id)
    decrypts(sealed, b"imported", US, key_id)
    import_material(
        kms, key_id, "SYMMETRIC_DEFAULT", material, ExpirationModel="KEY_MATERIAL_EXPIRES", ValidTo=time.time() + 5
    )
    eventually(
        "the material expires", lambda: call("decrypt", key_id, **sealed)[1].get("errorName") == "InvalidStateException"
    )


@claim
def a_call_leaves_one_record_without_its_secrets() -> None:
    secrets = b"a plaintext of its own", b"associated data of its own"
    metadata = METADATA | {"kmsRequestId": "the-recorded-request"}
    call("encrypt", plaintext=text(secrets[0]), additionalAuthenticatedData=text(secrets[1]), requestMetadata=metadata)
    log = "".join(file.read_text() for file in (cluster.directory / US).rglob("audit-*.jsonl"))
    (record,) = [json.loads(line) for line in log.splitlines() if "the-recorded-request" in line]
    del metadata["aMemberOfTheFuture"]
    equal((record["eventName"], record["requestParameters"]), ("Encrypt", {"keyId": key, "requestMetadata": metadata}))
    equal(record["userIdentity"]["accessKeyId"], own[0])
    equal([form for secret in secrets for form in (secret.decode(), text(secret)) if form in log], [])
    connection = http.client.HTTPConnection(HOSTS[US], OPERATIONS_PORT, timeout=30)
    connection.request("GET", "/metrics")
    holds(
        b'meridian_xks_request_seconds_bucket{operation="Encrypt",le="0.25"}' in connection.getresponse().read(),
        "the bucket of the alert",
    )


@claim
def ciphertexts_outlast_rotations_a_dead_region_a_promotion_and_a_lost_disk() -> None:
    def rotated(region: str, since: dict[str, str]) -> dict[str, str]:
        def version(sealed: dict[str, str]) -> bytes:
            return base64.b64decode(sealed["ciphertextMetadata"])[:8]

        eventually("the new version encrypts", lambda: version(encrypt(b"x", region=region)) != version(since))
        return encrypt(b"x", region=region)

    single = new_key()
    of_single, first = encrypt(b"x", key_id=single), encrypt(b"x")
    cluster.kms(US).rotate_key_on_demand(KeyId=key)
    second = rotated(US, first)
    cluster.stop(US, signal.SIGKILL)
    for sealed in (first, second):
        decrypts(sealed, b"x", EU)
    cluster.run("promote", key, "--to", EU, "--yes")
    cluster.kms(EU).rotate_key_on_demand(KeyId=key)
    cluster.run("rotation", "activate", key, "--without", US, "--yes")
    third = rotated(EU, second)
    shutil.rmtree(cluster.directory / US / "data")
    cluster.start(US)
    eventually("the Region has the newest version", lambda: call("decrypt", **third)[0] == 200)
    for sealed in (first, second, third):
        decrypts(sealed, b"x", US)
    decrypts(of_single, b"x", US, single)


def certificate(name: str, issuer: str = "") -> str:
    """Returns a file with a new key and its certificate, which is that of an authority unless it has an issuer."""
    file = f"{cluster.work.name}/{name}-{len(issuer)}.pem"
    command = [
        "openssl",
        "req",
        "-x509",
        "-noenc",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-subj",
        f"/CN={name}",
    ]
    command += ["-CA", issuer, "-addext", "basicConstraints=CA:FALSE"] if issuer else []
    Path(file).write_bytes(
        subprocess.run([*command, "-keyout", "-"], check=True, capture_output=True, timeout=60).stdout
    )
    return file


@claim
def a_client_certificate_needs_its_authority_and_its_name() -> None:
    def is_admitted(client: str) -> bool:
        try:
            return send(AP, "GET", "/ping", client=client)[0] in (200, 503)
        except (ssl.SSLError, ConnectionError):
            return False

    name, trusted = "cks.kms.ca-central-1.amazonaws.com", certificate("trusted")
    cluster.configure(AP, f'[xks]\nclient_ca = "{trusted}"\nclient_names = ["{name}"]')
    cluster.nodes[AP].send_signal(signal.SIGHUP)
    eventually("a client without a certificate is refused", lambda: not is_admitted(""))
    clients = certificate(name, trusted), certificate("another", trusted), certificate(name, certificate("not-trusted"))
    equal([is_admitted(client) for client in clients], [True, False, False])


@claim
def a_region_without_its_lease_refuses_calls_and_says_so() -> None:
    for region in HOSTS:
        cluster.stop(region)
    cluster.configure(US, 'identity.lease = "3s"')
    cluster.start(*HOSTS)
    eventually("the restarted Region serves", lambda: is_enabled(US))
    for region in (EU, AP):
        cluster.stop(region, signal.SIGKILL)
    eventually("the lease ends", lambda: send(US, "GET", "/ping")[0] == 503)
    fails(call("metadata"), 503, "DependencyTimeoutException")


def main() -> int:
    global cluster
    binary = sys.argv[1]
    with tempfile.TemporaryDirectory() as backups:
        subprocess.run(
            [binary, "backup", "keygen", "--out", f"{backups}/keys"], check=True, capture_output=True, timeout=60
        )
        with Installed(binary, HOSTS, "xks", "--backup-recipient", f"{backups}/keys/recipient.pub") as cluster:
            for region, host in HOSTS.items():
                cluster.configure(region, f'xks.listen = "{host}:{PORT}"')
            cluster.start(*HOSTS)
            return run(f"the external key store, {binary}")


if __name__ == "__main__":
    alone("acceptance.xks")
    sys.exit(main())
