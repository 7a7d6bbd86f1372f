"""Consoles, and the keys and principals that they show."""

import http.client
import json
import os
import pty
import re
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from harness.checks import eventually, fail
from harness.cluster import COMMAND_SECONDS, Cluster, die_with_parent
from harness.regions import ACCOUNT, AP, EU, US, client, create, replicate, session

from .browser import Browser

BASE_PORT = 21000
# The addresses of an installed cluster.
HOSTS = {US: "127.0.0.11", EU: "127.0.0.12", AP: "127.0.0.13"}
ALICE = f"arn:aws:iam::{ACCOUNT}:user/alice"
READER = f"arn:aws:iam::{ACCOUNT}:role/Reader"
POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {"Sid": "UseKeys", "Effect": "Allow", "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": "*"},
        {
            "Sid": "NoPayroll",
            "Effect": "Deny",
            "Action": "kms:*",
            "Resource": "*",
            "Condition": {"StringEquals": {"kms:EncryptionContext:department": "payroll"}},
        },
    ],
}


@dataclass
class Answer:
    status: int
    headers: http.client.HTTPMessage
    text: str


class Console:
    """A running console, by its link."""

    def __init__(self, link: str) -> None:
        self.link, self.base = link, link.split("sign-in")[0]
        self.origin = f"http://{urlsplit(link).netloc}"
        self.cookie = ""

    @classmethod
    def of(cls, cluster: Cluster) -> "Console":
        return cls(re.search(r"^Console +(\S+)$", cluster.log.read_text(), re.MULTILINE)[1])

    def sign_in(self, browser: Browser) -> None:
        browser.open(self.link)
        browser.shows("#verdicts")
        (cookie,) = browser.cookies()
        self.cookie = f"{cookie['name']}={cookie['value']}"

    def request(self, page: str, form: dict[str, str] | None = None, **headers: str | None) -> Answer:
        """Sends what the signed-in browser would send, with other or without some headers."""
        usual = {"Cookie": self.cookie}
        if form is not None:
            usual |= {"Origin": self.origin, "Content-Type": "application/x-www-form-urlencoded"}
        sent = usual | {name.replace("_", "-"): value for name, value in headers.items()}
        connection = http.client.HTTPConnection(urlsplit(self.base).netloc, timeout=COMMAND_SECONDS)
        method, body = ("GET", None) if form is None else ("POST", urlencode(form))
        connection.request(method, urlsplit(self.base).path + page, body, {n: v for n, v in sent.items() if v})
        response = connection.getresponse()
        answer = Answer(response.status, response.headers, response.read().decode())
        connection.close()
        return answer


@contextmanager
def started(binary: str, *arguments: str) -> Iterator[Console]:
    """Runs `meridian console`, which must end with exit code 0 when it is asked to."""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL, "text": True, "preexec_fn": die_with_parent}
    with subprocess.Popen([binary, "console", *arguments], **options) as process:
        try:
            yield Console(process.stdout.readline().strip())
        finally:
            process.terminate()
        if process.wait(COMMAND_SECONDS) != 0:
            fail(f"the console ended with exit code {process.returncode}")


def shared_keys(kms: dict[str, Any], count: int, primary: str = US) -> list[str]:
    """Creates keys with replicas in the other Regions."""

    def one(_: int) -> str:
        key_id = create(kms[primary], MultiRegion=True)
        for region in kms.keys() - {primary}:
            kms[primary].replicate_key(KeyId=key_id, ReplicaRegion=region)
        return key_id

    with ThreadPoolExecutor(32) as pool:
        return list(pool.map(one, range(count)))


def named_key(kms: dict[str, Any], name: str, regions: tuple[str, ...], **properties: Any) -> str:
    """Creates a key with the same alias and properties in each of these Regions. The first is its primary Region."""
    key_id = create(kms[regions[0]], MultiRegion=True, **properties)
    for region in regions:
        if region != regions[0]:
            replicate(kms[regions[0]], kms[region], key_id, **properties)
        kms[region].create_alias(AliasName=f"alias/{name}", TargetKeyId=key_id)
    return key_id


def orders(kms: dict[str, Any]) -> str:
    """Creates a key that lacks its alias in one Region."""
    tags = [{"TagKey": "team", "TagValue": "checkout"}]
    key_id = named_key(kms, "orders", (US, EU, AP), Description="Orders of the shop", Tags=tags)
    kms[AP].delete_alias(AliasName="alias/orders")
    return key_id


def alice(cluster: Cluster) -> tuple[Any, str]:
    """Creates a user with POLICY, and returns her client and her secret."""
    policy = Path(cluster.work.name) / "policy.json"
    policy.write_text(json.dumps(POLICY))
    cluster.run("identity", "user", "create", "alice")
    cluster.run("identity", "policy", "put", "alice", "use-keys", "--document", str(policy))
    key = json.loads(cluster.run("identity", "access-key", "create", "alice", "--output", "json"))
    kms = client(cluster.endpoint, US, key["access_key_id"], key["secret_access_key"])
    eventually("alice can encrypt", lambda: kms.encrypt(KeyId="alias/orders", Plaintext=b"x"))
    return kms, key["secret_access_key"]


def reader(cluster: Cluster) -> Any:
    """Creates the role Reader with POLICY, and returns a client with a session of it."""
    statement = {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}, "Action": "sts:AssumeRole"}
    trust, policy = Path(cluster.work.name) / "trust.json", Path(cluster.work.name) / "policy.json"
    trust.write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    policy.write_text(json.dumps(POLICY))
    cluster.run("identity", "role", "create", "Reader", "--trust", str(trust))
    cluster.run("identity", "policy", "put", "Reader", "use-keys", "--role", "--document", str(policy))
    sts = session(US).client("sts", endpoint_url=cluster.endpoint)
    assumed = eventually("the role can be assumed", lambda: sts.assume_role(RoleArn=READER, RoleSessionName="job"))
    keys = [assumed["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
    names = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
    return session(US).client("kms", endpoint_url=cluster.endpoint, **dict(zip(names, keys, strict=True)))


def attempt(binary: str, *arguments: str) -> tuple[int, str]:
    """Returns the exit code and all output of a command that may fail."""
    options = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True, "timeout": COMMAND_SECONDS}
    done = subprocess.run([binary, *arguments], **options)
    return done.returncode, done.stdout + done.stderr


def on_terminal(cluster: Cluster, typed: str, *arguments: str) -> tuple[int, str]:
    """Runs a command on a terminal at which this line is typed. Returns its exit code and what the terminal shows."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, f"{typed}\n".encode())
        command = [cluster.binary, *arguments, "--port", str(cluster.base)]
        done = subprocess.run(command, stdin=terminal, stdout=terminal, stderr=terminal, timeout=COMMAND_SECONDS)
    finally:
        os.close(terminal)
    shown = b""
    # Linux ends the output of a closed terminal with an error.
    with open(keyboard, "rb", buffering=0) as screen, suppress(OSError):
        while part := screen.read(4096):
            shown += part
    return done.returncode, shown.decode()


def drill(cluster: Cluster, *arguments: str) -> subprocess.Popen[bytes]:
    """Starts a drill with the key `orders`."""
    command = [cluster.binary, "drill", *arguments, "--key", "alias/orders", "--yes", "--port", str(cluster.base)]
    return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, preexec_fn=die_with_parent)
