"""The callers of the soak test, their keys, and the requests that they send."""

import base64
import json
import os
import random
import re
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as SigningCredentials

from harness.checks import eventually, fail
from harness.company import HOSTS, Company, Credentials, allow, document
from harness.installed import API_PORT
from harness.load import wrk_environment
from harness.regions import AP, EU, US, create, replicate

TENANTS = ("444455556666", "777788889999")
KEYS_OF_ROLE = 8
CIPHERTEXTS = 400
# Different requests in a file for wrk.
REQUESTS = 8_000
# A Region refuses a signature after five minutes.
SIGNATURE_SECONDS = 200
SCRIPT = Path(__file__).with_name("load.lua")
USER_AGENT = (
    "Boto3/1.40.0 md/Botocore#1.40.0 ua/2.1 os/linux#6.1.0 md/arch#x86_64 lang/python#3.11.2 md/pyimpl#CPython "
    "m/Z,b,D cfg/retry-mode#legacy Botocore/1.40.0"
)

Body = dict[str, Any]


@dataclass(frozen=True)
class Outcome:
    """What one run of wrk has seen."""

    answered: int
    refused: int
    unanswered: int
    p99_ms: float
    refusals: list[str]


class Load:
    """A run of wrk in the background."""

    def __init__(self, region: str, requests: Path, rate: int, connections: int, seconds: int) -> None:
        self.seconds = seconds
        command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "--timeout=10s", "-s", str(SCRIPT)]
        command += [f"https://{HOSTS[region]}:{API_PORT}", "--", str(requests), str(rate)]
        self.process = subprocess.Popen(
            command, env=wrk_environment(requests.parent), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def outcome(self) -> Outcome:
        """Waits for the end of the run."""
        printed, _ = self.process.communicate(timeout=self.seconds + 60)
        result = re.search(r"^result (\d+) (\d+) (\d+) (\d+)$", printed, re.MULTILINE)
        if result is None:
            fail(f"wrk has failed:\n{printed}")
        answered, refused, unanswered, p99_us = map(int, result.groups())
        return Outcome(
            answered, refused, unanswered, p99_us / 1000, re.findall(r"^refusal (.*)", printed, re.MULTILINE)
        )


class Traffic:
    """A role whose sessions use keys by grants, and a user with a key in each of two other accounts."""

    def __init__(self, company: Company) -> None:
        self.company = company
        self.files: dict[str, tuple[float, Path]] = {}

        self.role = company.role("storage")
        self.keys = [company.key(EU, AP) for _ in range(KEYS_OF_ROLE)]
        for key in self.keys:
            terms = {
                "Operations": ["Encrypt", "Decrypt", "GenerateDataKey"],
                "Constraints": {"EncryptionContextSubset": {"service": "storage"}},
            }
            company.grant(key, "role/storage", *HOSTS, **terms)
        self.ciphertexts = [self._ciphertext() for _ in range(CIPHERTEXTS)]

        self.signer = company.user("signer", allow("kms:Sign"))
        self.signing_key = company.key(EU, AP, KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
        self.tenants = [self._tenant(account) for account in TENANTS]

    def _ciphertext(self) -> Body:
        """Returns the body of a Decrypt."""
        context = new_context()
        answer = self.company.admin[US].encrypt(
            KeyId=random.choice(self.keys), Plaintext=os.urandom(32), EncryptionContext=context
        )
        return {"CiphertextBlob": encoded(answer["CiphertextBlob"]), "EncryptionContext": context}

    def _tenant(self, account: str) -> tuple[Credentials, str]:
        """Returns a user of another account, and its key."""
        run = self.company.cluster.run
        policy = self.company.write("policy", document(allow("*")))
        run("identity", "user", "create", "tenant", "--account", account)
        run("identity", "policy", "put", "tenant", "all", "--document", policy, "--account", account)
        made = json.loads(run("identity", "access-key", "create", "tenant", "--account", account, "--output=json"))

        credentials = (made["access_key_id"], made["secret_access_key"])
        clients = {region: self.company.client(credentials, region) for region in HOSTS}
        for region, client in clients.items():
            eventually(f"{region} knows the user of {account}", client.list_keys)

        key = create(clients[US], MultiRegion=True)
        for region in (EU, AP):
            replicate(clients[US], clients[region], key)
        return credentials, key

    def valid(self, region: str) -> Path:
        """Returns a file of requests that the Region must accept for the next 100 seconds."""
        signed_at, file = self.files.get(region, (None, Path()))
        if signed_at is None or time.monotonic() - signed_at > SIGNATURE_SECONDS:
            signed_at = time.monotonic()
            session = self.company.assume(self.role, region)
            requests = [signed(region, *self._call(session)) for _ in range(REQUESTS)]
            file = Path(self.company.write(f"requests-{region}", "\n".join(requests)))
            self.files[region] = (signed_at, file)
        return file

    def forged(self, region: str) -> Path:
        """Returns a file with a request that has a wrong secret."""
        request = signed(region, (self.signer[0], "wrong"), "Decrypt", self.ciphertexts[0])
        return Path(self.company.write("forged", request))

    def _call(self, session: Credentials) -> tuple[Credentials, str, Body]:
        """Draws the caller, operation and body of a request."""
        percent = random.randrange(100)
        if percent < 1:
            body = {"KeyId": self.signing_key, "Message": encoded(os.urandom(64)), "SigningAlgorithm": "ECDSA_SHA_256"}
            return self.signer, "Sign", body
        if percent < 45:
            return session, "Decrypt", random.choice(self.ciphertexts)

        caller, key = random.choice(self.tenants) if percent < 65 else (session, random.choice(self.keys))
        body = {"KeyId": key, "EncryptionContext": new_context()}
        if percent % 2:
            return caller, "Encrypt", body | {"Plaintext": encoded(os.urandom(32))}
        return caller, "GenerateDataKey", body | {"KeySpec": "AES_256"}

    def change(self, primary: str, live: list[str]) -> None:
        """Makes a shared change, and in each live Region some changes of its own and a Decrypt."""
        key = random.choice(self.keys)
        self.company.admin[primary].enable_key_rotation(KeyId=key, RotationPeriodInDays=random.randrange(90, 2000))

        for region in live:
            kms = self.company.admin[region]
            grant = kms.create_grant(KeyId=key, GranteePrincipal=self.role, Operations=["DescribeKey"])
            kms.tag_resource(KeyId=key, Tags=[{"TagKey": "grant", "TagValue": grant["GrantId"]}])
            kms.revoke_grant(KeyId=key, GrantId=grant["GrantId"])

            body = random.choice(self.ciphertexts)
            kms.decrypt(**body | {"CiphertextBlob": base64.b64decode(body["CiphertextBlob"])})


def new_context() -> dict[str, str]:
    return {"service": "storage", "object": f"invoices/{random.randrange(10**8):08}"}


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def signed(region: str, credentials: Credentials, operation: str, body: Body) -> str:
    """Returns a request as one line, with `|` in place of each line break."""
    address = f"{HOSTS[region]}:{API_PORT}"
    text = json.dumps(body)
    headers = {
        "Host": address,
        "Content-Type": "application/x-amz-json-1.1",
        "Content-Length": str(len(text)),
        "User-Agent": USER_AGENT,
        "X-Amz-Target": f"TrentService.{operation}",
    }
    request = AWSRequest("POST", f"https://{address}/", data=text, headers=headers)
    SigV4Auth(SigningCredentials(*credentials), "kms", region).add_auth(request)
    return "|".join(["POST / HTTP/1.1", *(f"{name}: {value}" for name, value in request.headers.items()), "", text])
