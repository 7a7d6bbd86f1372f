"""Floods a surviving Region while another account works there: `python -m benchmarks.floods MERIDIAN [WORD]`.

One of three Regions is dead. During each flood a bystander decrypts, an operator moves a key away from the dead Region,
and a load balancer checks `/readyz`. WORD selects the floods whose names contain it.

An error or an election fails the run. A time that misses its target is only printed.
"""

import json
import math
import multiprocessing
import os
import re
import resource
import select
import signal
import ssl
import subprocess
import sys
import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from multiprocessing.connection import Connection as Pipe
from socket import create_connection
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from benchmarks.targets import beside_target
from harness.alone import alone
from harness.checks import eventually, holds
from harness.installed import API_PORT, Installed
from harness.load import metric
from harness.regions import AP, EU, US
from harness.signed import Connection

HOSTS = {US: "127.0.0.11", EU: "127.0.0.12", AP: "127.0.0.13"}
ENDPOINT = f"https://{HOSTS[EU]}:{API_PORT}"
JOB_ACCOUNT = "444455556666"
SHOP_ACCOUNT = "777788889999"

SECONDS = 5
PROMOTE_AFTER_SECONDS = 1.5
DECRYPT_PAUSE_SECONDS = 0.01
P99_TARGET_MILLISECONDS = 50
PROMOTE_TARGET_SECONDS = 2

CONTENT_LENGTH = re.compile(rb"content-length: (\d+)", re.IGNORECASE)
ERROR_CODE = re.compile(rb'"__type":"(\w+)')

AccessKey = tuple[str, str]


@dataclass(frozen=True)
class Flood:
    """One request, which every connection repeats as soon as it has its answer."""

    name: str
    connections: int
    operation: str
    body: dict[str, Any]
    access_key: AccessKey
    # What the bystander creates besides, to compete for the same queue.
    rival_key: dict[str, Any] | None = None


@dataclass
class Calls:
    """What a bystander has seen."""

    seconds: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)

    def percentile_99(self) -> float:
        return sorted(self.seconds)[math.ceil(len(self.seconds) * 0.99) - 1]


def tls_context(cluster: Installed) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=cluster.authority)
    context.set_ecdh_curve("X25519")
    return context


def connect(cluster: Installed, access_key: AccessKey) -> Connection:
    return Connection(ENDPOINT, EU, access_key, tls_context(cluster))


def create_user(cluster: Installed, name: str, account: str) -> AccessKey:
    """Returns the access key of a new user who may do everything in an account."""
    policy = cluster.directory / "everything.json"
    statement = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": statement}))

    cluster.run("identity", "user", "create", name, "--account", account)
    cluster.run("identity", "policy", "put", name, "everything", "--document", str(policy), "--account", account)
    created = json.loads(
        cluster.run("identity", "access-key", "create", name, "--account", account, "--output", "json")
    )

    access_key = (created["access_key_id"], created["secret_access_key"])
    eventually(f"{EU} knows {name}", lambda: connect(cluster, access_key).send("ListKeys", {}).status == 200)
    return access_key


def create_key(connection: Connection, **members: Any) -> str:
    created = eventually("a key is created", lambda: connection.send("CreateKey", members).json.get("KeyMetadata"))
    return str(created["KeyId"])


def floods_of(cluster: Installed, job: AccessKey) -> list[Flood]:
    """Creates the job's keys, and returns its floods."""
    connection = connect(cluster, job)
    key = create_key(connection)
    encrypt = {"KeyId": key, "Plaintext": "aGk="}
    grant = {"KeyId": key, "GranteePrincipal": f"arn:aws:iam::{JOB_ACCOUNT}:user/job", "Operations": ["Decrypt"]}
    pair = {"KeyId": key, "KeyPairSpec": "RSA_2048"}
    rsa_key = {"KeySpec": "RSA_2048", "KeyUsage": "SIGN_VERIFY"}
    multi_region = {"MultiRegion": True}
    wrong_secret = (job[0], "wrong")

    def sign(spec: str) -> dict[str, Any]:
        signing_key = create_key(connection, KeySpec=spec, KeyUsage="SIGN_VERIFY")
        return {"KeyId": signing_key, "Message": "aGk=", "SigningAlgorithm": "RSASSA_PKCS1_V1_5_SHA_256"}

    sign_2048 = sign("RSA_2048")
    sign_4096 = sign("RSA_4096")
    return [
        Flood("Encrypt", 400, "Encrypt", encrypt, job),
        Flood("Encrypt", 3000, "Encrypt", encrypt, job),
        Flood("wrong secret", 400, "Encrypt", encrypt, wrong_secret),
        Flood("wrong secret", 3000, "Encrypt", encrypt, wrong_secret),
        Flood("RSA-2048 pairs", 32, "GenerateDataKeyPair", pair, job, rsa_key),
        Flood("Sign, RSA-4096", 64, "Sign", sign_4096, job),
        Flood("Sign, RSA-2048", 400, "Sign", sign_2048, job),
        Flood("Sign, RSA-4096", 400, "Sign", sign_4096, job),
        # These come last, because their keys and grants stay.
        Flood("CreateGrant", 400, "CreateGrant", grant, job, {}),
        Flood("CreateKey", 400, "CreateKey", {}, job, {}),
        Flood("multi-Region CreateKey", 700, "CreateKey", multi_region, job, multi_region),
    ]


def request_bytes(flood: Flood) -> bytes:
    body = json.dumps(flood.body).encode()
    headers = {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": f"TrentService.{flood.operation}"}
    request = AWSRequest("POST", f"{ENDPOINT}/", data=body, headers=headers)
    SigV4Auth(Credentials(*flood.access_key), "kms", EU).add_auth(request)

    fields = {"Host": f"{HOSTS[EU]}:{API_PORT}", "Content-Length": len(body), **request.headers}
    head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    return f"POST / HTTP/1.1\r\n{head}\r\n".encode() + body


def outcome_of(received: bytes) -> str | None:
    """Returns "ok" or the error code, or None if a part of the answer is missing."""
    head, separator, body = received.partition(b"\r\n\r\n")
    length = CONTENT_LENGTH.search(head)
    if not separator or not length or len(body) < int(length[1]):
        return None
    code = ERROR_CODE.search(body)
    return code[1].decode() if code else "ok"


def open_connections(cluster: Installed, count: int) -> dict[int, ssl.SSLSocket]:
    """Returns connections that do not block, by their descriptors."""
    context = tls_context(cluster)
    sockets = {}
    for _ in range(count):
        socket = context.wrap_socket(create_connection((HOSTS[EU], API_PORT), 30), server_hostname=HOSTS[EU])
        socket.setblocking(False)
        sockets[socket.fileno()] = socket
    return sockets


def send_flood(cluster: Installed, flood: Flood, parent: Pipe) -> None:
    """Runs in a process of its own. Reports its beginning, floods until the parent asks, and reports the outcomes."""
    sockets = open_connections(cluster, flood.connections)
    request = request_bytes(flood)
    received = dict.fromkeys(sockets, b"")
    outcomes: Counter[str] = Counter()
    poll = select.epoll()

    parent.send("begun")
    for descriptor, socket in sockets.items():
        poll.register(descriptor, select.EPOLLIN)
        socket.send(request)

    while not parent.poll():
        for descriptor, _ in poll.poll(0.05):
            socket = sockets[descriptor]
            try:
                part = socket.recv(65536)
                if not part:
                    raise ConnectionResetError
                received[descriptor] += part
                if outcome := outcome_of(received[descriptor]):
                    outcomes[outcome] += 1
                    received[descriptor] = b""
                    socket.send(request)
            except ssl.SSLWantReadError:
                continue
            except OSError:
                outcomes["closed"] += 1
                socket.close()
    parent.send(outcomes)


def repeat_call(
    connection: Connection, call: tuple[str, dict[str, Any]], pause: float, over: threading.Event, calls: Calls
) -> None:
    """Makes a call without retries, at least once, until the flood is over."""
    while True:
        started = time.monotonic()
        try:
            answer = connection.send(*call)
            if answer.status != 200:
                calls.errors[answer.code] += 1
        except OSError as error:
            calls.errors[type(error).__name__] += 1
        calls.seconds.append(time.monotonic() - started)

        if over.wait(pause):
            return


def terms(cluster: Installed) -> list[float]:
    return [metric(cluster, region, "meridian_raft_term") for region in (EU, AP)]


def promote(cluster: Installed, key: str) -> float:
    """Moves a key to the idle Region, for which the majority needs the busy one. Returns the seconds, or infinity."""
    started = time.monotonic()
    command = [cluster.binary, "promote", key, "--to", AP, "--yes", "--cluster", cluster.file]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    if done.returncode != 0:
        print(done.stdout, done.stderr, file=sys.stderr)
        return math.inf
    return time.monotonic() - started


def measure(cluster: Installed, flood: Flood, shop: AccessKey, ciphertext: str, stranded_key: str) -> list[str]:
    """Runs one flood and prints its row. Returns what has failed."""
    terms_before = terms(cluster)
    child, parent = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=send_flood, args=(cluster, flood, parent), daemon=True)
    process.start()
    holds(child.poll(120), "the flood has not begun")
    child.recv()

    over = threading.Event()
    decrypts = Calls()
    creations = Calls()
    work = [(("Decrypt", {"CiphertextBlob": ciphertext}), DECRYPT_PAUSE_SECONDS, decrypts)]
    if flood.rival_key is not None:
        work.append((("CreateKey", flood.rival_key), 0.5, creations))
    threads = [
        threading.Thread(target=repeat_call, args=(connect(cluster, shop), call, pause, over, calls), daemon=True)
        for call, pause, calls in work
    ]
    for thread in threads:
        thread.start()

    time.sleep(PROMOTE_AFTER_SECONDS)
    promote_seconds = promote(cluster, stranded_key)
    is_ready = cluster.is_ready(EU)
    time.sleep(max(0, SECONDS - PROMOTE_AFTER_SECONDS - promote_seconds))

    over.set()
    for thread in threads:
        thread.join()
    child.send("stop")
    holds(child.poll(30), "the flood has not ended")
    outcomes = child.recv()
    process.join()

    errors = decrypts.errors + creations.errors
    has_elected = terms(cluster) != terms_before
    latency = beside_target(decrypts.percentile_99() * 1000, P99_TARGET_MILLISECONDS, "ms", decimals=0)
    has_promoted = math.isfinite(promote_seconds)
    promotion = beside_target(promote_seconds, PROMOTE_TARGET_SECONDS, "s") if has_promoted else "failed"
    print(
        f"| {flood.name} | {flood.connections} | {errors.total()} of {len(decrypts.seconds + creations.seconds)} "
        f"| {latency} | {'yes' if has_elected else 'no'} | {promotion} "
        f"| {', '.join(f'{count} {outcome}' for outcome, count in outcomes.most_common())} |",
        flush=True,
    )
    checks = {
        f"the bystander got {dict(errors)}": not errors,
        "an election happened": not has_elected,
        "promote failed": has_promoted,
        "the Region was not ready": is_ready,
        "the flood got no answer": outcomes.total() > outcomes["closed"],
    }
    return [f"{flood.name} on {flood.connections}: {failure}" for failure, is_met in checks.items() if not is_met]


def strand_keys(cluster: Installed, count: int) -> list[str]:
    """Returns keys whose primary Region is the one that dies."""
    primary = cluster.kms(US)
    keys = [primary.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"] for _ in range(count)]
    for key in keys:
        primary.replicate_key(KeyId=key, ReplicaRegion=AP)

    replica = cluster.kms(AP)
    for key in keys:
        eventually("a replica works", lambda key=key: replica.encrypt(KeyId=key, Plaintext=b"x"))
    return keys


def main() -> None:
    # The manual recommends two cores. Here the clients and both survivors share them.
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(most_files, 10_000), most_files))

    with Installed(sys.argv[1], HOSTS) as cluster:
        # Opening 3,000 connections can take longer than the default wait for a first request.
        cluster.configure(EU, "limits.api_first_request_timeout_ms = 120000")
        cluster.start(*HOSTS)
        job = create_user(cluster, "job", JOB_ACCOUNT)
        shop = create_user(cluster, "shop", SHOP_ACCOUNT)
        floods = [flood for flood in floods_of(cluster, job) if "".join(sys.argv[2:]) in flood.name]
        holds(bool(floods), "no flood has such a name")

        bystander = connect(cluster, shop)
        encrypted = bystander.send("Encrypt", {"KeyId": create_key(bystander), "Plaintext": "aGk="})
        stranded_keys = strand_keys(cluster, len(floods))
        cluster.stop(US, signal.SIGKILL)
        # It succeeds once the survivors have a leader.
        create_key(bystander, MultiRegion=True)

        print("| flood | connections | bystander's errors | its p99 | election | promote | the flood's answers |")
        print("| --- | --- | --- | --- | --- | --- | --- |")
        failures = []
        for flood, key in zip(floods, stranded_keys, strict=True):
            failures += measure(cluster, flood, shop, encrypted.json["CiphertextBlob"], key)
        holds(not failures, "\n".join(failures))


if __name__ == "__main__":
    alone("benchmarks.floods")
    main()
