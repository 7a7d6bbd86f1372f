"""Locked keys, scheduled deletions, operators from other tools, and secrets in records and core dumps.

Usage: `python -m acceptance.custody MERIDIAN`.
"""

import base64
import http.client
import json
import re
import resource
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from cryptography.hazmat.primitives.asymmetric import ec

from harness.agent import Agent, frozen
from harness.alone import alone
from harness.checks import claim, equal, eventually, holds, run
from harness.cluster import COMMAND_SECONDS, output_of
from harness.installed import API_PORT, OPERATIONS_PORT, Installed
from harness.regions import ACCOUNT, create, replicate, session, state

US, EU, AP = REGIONS = ("us-east-1", "eu-west-1", "ap-southeast-1")
HOSTS = {US: "127.0.0.11", EU: "127.0.0.12", AP: "127.0.0.13"}
OTHER_ACCOUNT = "444455556666"
DENIED = "AccessDeniedException"
DENY_ALL = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "kms:*", "Resource": "*"}]})
KEY_ACTIONS = ["kms:*", "iam:CreateServiceLinkedRole"]
ALLOW_KMS = json.dumps({"Statement": [{"Effect": "Allow", "Action": KEY_ACTIONS, "Resource": "*"}]})


def command(*arguments: str, file: str | None = None) -> subprocess.CompletedProcess[str]:
    words = [BINARY, *arguments, "--cluster", file or cluster.file]
    return subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=2 * COMMAND_SECONDS)


def report(*arguments: str) -> Any:
    return json.loads(cluster.run(*arguments, "--output", "json"))


def exits_with(code: int, text: str, *arguments: str, file: str | None = None) -> None:
    done = command(*arguments, file=file)
    equal((done.returncode, text in done.stdout + done.stderr), (code, True), done.stdout + done.stderr)


def await_health() -> None:
    eventually("the cluster is healthy", lambda: command("status").returncode == 0)


def gauge(region: str, name: str) -> float:
    with urllib.request.urlopen(f"http://{HOSTS[region]}:{OPERATIONS_PORT}/metrics", timeout=10) as answer:
        (value,) = re.findall(rf"^{name} (\S+)$", answer.read().decode(), re.MULTILINE)
    return float(value)


def clients(access_key: str, secret: str) -> dict[str, Any]:
    options = {"verify": str(cluster.authority), "config": Config(retries={"max_attempts": 0})}
    return {
        region: session(region, access_key, secret).client("kms", endpoint_url=f"https://{host}:{API_PORT}", **options)
        for region, host in HOSTS.items()
    }


def user(name: str, policy: str | None, account: str = ACCOUNT) -> dict[str, Any]:
    """Creates a user, and returns its client for each Region."""
    cluster.run("identity", "user", "create", name, "--account", account)
    if policy:
        Path(work, "policy.json").write_text(policy)
        cluster.run("identity", "policy", "put", name, "own", f"--document={work}/policy.json", "--account", account)
    created = report("identity", "access-key", "create", name, "--account", account)

    made = clients(created["access_key_id"], created["secret_access_key"])
    for kms in made.values():
        eventually(f"{name} is known", lambda kms=kms: outcome(kms.list_keys) != "UnrecognizedClientException")
    return made


def outcome(call: Any, **arguments: Any) -> str:
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    except BotoCoreError:
        return "no answer"
    return "ok"


class Key:
    """A key of the user `shop` with a ciphertext."""

    def __init__(self, home: str, *replicas: str) -> None:
        self.id = create(shop[home], MultiRegion=bool(replicas))
        self.blob = shop[home].encrypt(KeyId=self.id, Plaintext=b"card")["CiphertextBlob"]
        for region in replicas:
            replicate(shop[home], shop[region], self.id)

    def lock(self, *regions: str) -> None:
        for region in regions:
            shop[region].put_key_policy(KeyId=self.id, Policy=DENY_ALL, BypassPolicyLockoutSafetyCheck=True)

    def unlock(self, region: str) -> Any:
        return report("keys", "unlock", self.id, "--region", region, "--yes")

    def answer(self, kms: Any) -> str:
        return outcome(kms.decrypt, CiphertextBlob=self.blob)


def principals(entries: list[dict[str, Any]]) -> set[str]:
    return {entry["principal"].split("/")[-1] for entry in entries}


@claim
def a_refused_unlock_shows_the_plan_and_changes_nothing() -> None:
    key = Key(US)
    key.lock(US)
    cluster.run("operator", "create", "on-call", "--rights", "failover", "--out", f"{work}/on-call")
    unlock = ["keys", "unlock", key.id]

    exits_with(1, "`admin`", *unlock, "--region", US, "--yes", file=f"{work}/on-call/cluster.toml")
    exits_with(2, "--region", *unlock, "--yes")
    exits_with(1, key.id, *unlock, "--region", EU, "--yes")
    for text in ("--yes", '"Deny"', "user/shop: "):
        exits_with(2, text, *unlock, "--region", US)
    equal(key.answer(shop[US]), DENIED)
    equal(gauge(US, "meridian_key_unlocked_timestamp_seconds"), 0)


@claim
def the_key_of_a_deleted_user_returns_to_its_own_account_only() -> None:
    deployer = user("deployer", ALLOW_KMS, OTHER_ACCOUNT)
    statement = {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}
    policy = {"Statement": [{**statement, "Principal": {"AWS": f"arn:aws:iam::{OTHER_ACCOUNT}:user/deployer"}}]}
    key_id = create(deployer[US], Policy=json.dumps(policy))
    deployer[US].create_alias(AliasName="alias/archive", TargetKeyId=key_id)
    blob = deployer[US].encrypt(KeyId=key_id, Plaintext=b"card")["CiphertextBlob"]
    cluster.run("identity", "user", "delete", "deployer", "--account", OTHER_ACCOUNT, "--yes")
    deployer, idle = user("deployer", ALLOW_KMS, OTHER_ACCOUNT), user("idle", None, OTHER_ACCOUNT)
    equal(outcome(deployer[US].decrypt, CiphertextBlob=blob), DENIED)

    done = report("keys", "unlock", "alias/archive", "--region", US, "--yes")
    equal((done["key_id"], done["account"], principals(done["gains"])), (key_id, OTHER_ACCOUNT, {"deployer"}))
    answers = [outcome(kms[US].decrypt, CiphertextBlob=blob) for kms in (deployer, idle, shop, admin)]
    equal(answers, ["ok", DENIED, DENIED, DENIED])

    (record,) = report("audit", "search", "--key", key_id, "--operation", "UnlockKey")
    equal(record["userIdentity"]["principalId"], "operator")
    equal(record["responseElements"]["formerPolicy"], done["former_policy"])
    holds(abs(gauge(US, "meridian_key_unlocked_timestamp_seconds") - time.time()) < 600, "the gauge has the time")
    equal(gauge(EU, "meridian_key_unlocked_timestamp_seconds"), 0)


@claim
def an_unlock_names_who_loses_access_and_keeps_grants() -> None:
    reader, guest = user("reader", None), user("guest", None)
    key = Key(US)
    shop[US].create_grant(KeyId=key.id, GranteePrincipal=f"arn:aws:iam::{ACCOUNT}:user/guest", Operations=["Decrypt"])
    named = {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/reader"}, "Action": "kms:Decrypt"}
    policy = json.dumps({"Statement": [{**named, "Resource": "*"}]})
    shop[US].put_key_policy(KeyId=key.id, Policy=policy, BypassPolicyLockoutSafetyCheck=True)
    equal([key.answer(kms[US]) for kms in (reader, guest, shop)], ["ok", "ok", DENIED])

    equal(principals(key.unlock(US)["losses"]), {"reader"})
    equal([key.answer(kms[US]) for kms in (reader, guest, shop)], [DENIED, "ok", "ok"])


@claim
def a_deletion_is_announced_and_can_be_cancelled_behind_a_deny() -> None:
    holds("deletion" not in cluster.run("status"), "nothing is scheduled")
    soon, late, primary = Key(EU), Key(EU), Key(EU, AP)
    for key, days in ((late, 30), (soon, 7), (primary, 7)):
        shop[EU].schedule_key_deletion(KeyId=key.id, PendingWindowInDays=days)
        key.lock(EU)

    await_health()
    exits_with(0, f"{EU} has 3 keys scheduled for deletion. The next one is {soon.id}", "status")
    equal([gauge(region, "meridian_keys_pending_deletion") for region in REGIONS], [0, 3, 0])
    (status,) = [region for region in report("status")["regions"] if region["region"] == EU]
    equal((status["keys_pending_deletion"], status["next_deletion"]["key_id"]), (3, soon.id))

    for key in (soon, late, primary):
        equal(outcome(shop[EU].cancel_key_deletion, KeyId=key.id), DENIED)
        exits_with(0, "still scheduled", "keys", "unlock", key.id, "--region", EU, "--yes")
        shop[EU].cancel_key_deletion(KeyId=key.id)
        equal(state(shop[EU], key.id), "Disabled")
    holds("deletion" not in cluster.run("status"), "nothing is scheduled any more")
    equal(gauge(EU, "meridian_keys_pending_deletion"), 0)


@claim
def an_unlock_without_a_majority_survives_an_older_copy_a_backup_and_a_lost_disk() -> None:
    shared, single = Key(US, EU), Key(EU)
    shared.lock(US, EU)
    single.lock(EU)
    data = cluster.directory / EU / "data"
    cluster.run("backup", EU, "--to", f"{work}/eu.backup", "--recipient", f"{work}/keys/recipient.pub")
    cluster.stop(EU)
    shutil.copytree(data, f"{work}/copy")
    for region in (US, AP):
        cluster.stop(region, signal.SIGKILL)

    cluster.launch(EU)
    eventually("the Region serves alone", lambda: single.answer(admin[EU]) == DENIED)
    for key in (shared, single):
        holds("shop" in principals(key.unlock(EU)["gains"]), "the plan names the users of the directory")
        equal(key.answer(admin[EU]), "ok")

    def only_this_region_is_unlocked() -> None:
        await_health()
        equal([shared.answer(shop[EU]), single.answer(shop[EU]), shared.answer(shop[US])], ["ok", "ok", DENIED])

    cluster.stop(EU, signal.SIGKILL)
    shutil.rmtree(data)
    shutil.copytree(f"{work}/copy", data)
    cluster.start(*REGIONS)
    only_this_region_is_unlocked()

    cluster.run("restore", f"{work}/eu.backup", "--identity", f"{work}/keys/identity.key", "--to", EU, "--yes")
    only_this_region_is_unlocked()

    cluster.stop(EU, signal.SIGKILL)
    shutil.rmtree(data)
    cluster.start(EU)
    only_this_region_is_unlocked()


def operator_from_openssl(name: str, right: str) -> str:
    """Issues a certificate without Meridian's commands, and returns the operator's cluster file."""
    home = Path(shutil.copytree(f"{work}/on-call", f"{work}/{name}"))
    identity = f"subjectAltName=URI:spiffe://clients/operator/{name}/{right}"
    words = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    words += ["-subj", f"/CN={name}", "-keyout", f"{home}/operator-key.pem", "-out", f"{home}/operator.pem"]
    words += ["-CA", str(cluster.authority), "-CAkey", str(cluster.authority.with_name("ca-key.pem"))]
    for extension in (identity, "basicConstraints=CA:false", "extendedKeyUsage=clientAuth"):
        words += ["-addext", extension]
    output_of(*words)
    return f"{home}/cluster.toml"


def is_revoked(file: str) -> bool:
    return command("status", file=file).stderr.count("is revoked") >= len(REGIONS)


@claim
def an_operator_from_other_tools_is_listed_at_its_first_call_and_can_be_revoked() -> None:
    def listed() -> dict[str, str]:
        return {operator["name"]: operator["rights"] for operator in report("operator", "list")["operators"]}

    for name, right in (("colleague", "admin"), ("auditor", "read")):
        file = operator_from_openssl(name, right)
        exits_with(0, US, "status", file=file)
        eventually(f"{name} is listed", lambda name=name, right=right: listed().get(name) == right)
        holds(report("audit", "search", "--operation", "AdmitOperator", "--principal", name), "that is recorded")

        cluster.run("operator", "revoke", name, "--yes")
        eventually(f"{name} is refused", lambda file=file: is_revoked(file))

    unused = operator_from_openssl("leaver", "admin")
    exits_with(1, "That name is revoked now", "operator", "revoke", "leaver", "--yes")
    eventually("a certificate that never called is refused", lambda: is_revoked(unused))


@claim
def status_names_a_region_that_still_trusts_a_withdrawn_key_of_an_issuer() -> None:
    def install(private: int, *regions: str) -> None:
        point = ec.derive_private_key(private, ec.SECP256R1()).public_key().public_numbers()
        x, y = (base64.urlsafe_b64encode(number.to_bytes(32)).decode().rstrip("=") for number in (point.x, point.y))
        jwk = {"kty": "EC", "crv": "P-256", "kid": "one", "x": x, "y": y}
        for region in regions:
            (cluster.directory / region / "idp.json").write_text(json.dumps({"keys": [jwk]}))
            cluster.nodes[region].send_signal(signal.SIGHUP)

    def groups() -> list[list[str]]:
        return sorted(report("status")["differing_settings"].get("sts.oidc_issuers.keys", {}).values())

    for region in REGIONS:
        with open(cluster.directory / region / "node.toml", "a") as file:
            file.write('\n[[sts.oidc_issuers]]\nurl = "https://idp.example"\nkeys = "idp.json"\naudiences = ["kms"]\n')
    install(11, *REGIONS)
    install(22, EU, AP)
    eventually("the Region stands out", lambda: [US] in groups() and len(groups()) == 2)
    install(22, US)
    eventually("the Regions agree", lambda: groups() == [])


@claim
def refused_credentials_stay_out_of_the_audit_log() -> None:
    secret = "wJalrXUtnFEMIK7MDENGbPxRfiCYzzz"
    scope = f"20270101/{US}/kms/aws4_request"
    headers = [f"Bearer {secret}", f"Basic {secret}==", secret, f"AWS {secret}:{secret}"]
    headers += [f"AWS4-HMAC-SHA256 Credential=a/{secret}/{scope}, SignedHeaders=host, Signature=0"]
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    requests = [
        ({"X-Amz-Target": "TrentService.ListKeys", "Content-Type": "application/x-amz-json-1.1"}, "{}"),
        ({"X-Amz-Target": "GraniteServiceVersion20100801.ListMetrics"}, "{}"),
        (form, "Action=GetCallerIdentity&Version=2011-06-15"),
    ]
    context = ssl.create_default_context(cafile=cluster.authority)
    for header in headers:
        for more, body in requests:
            connection = http.client.HTTPSConnection(HOSTS[US], API_PORT, context=context, timeout=30)
            connection.request("POST", "/", body, {"Authorization": header, "X-Amz-Date": "20270101T000000Z", **more})
            equal(connection.getresponse().status, 400, header)
            connection.close()

    known, former = cluster.credentials()[0], "AKIAIOSFODNN7EXAMPLE"
    for access_key in (secret, f"{secret}/x", known, former):
        holds(outcome(clients(access_key, "wrong")[US].list_keys) != "ok", "the call is refused")

    records = cluster.run("audit", "search", "--region", US, "--output", "json")
    holds(secret[:5] not in records + (cluster.directory / US / "node.log").read_text(), "the secret is not kept")
    refused = [record for record in json.loads(records) if record["userIdentity"].get("type") == "Unknown"]
    holds(len(refused) >= len(headers) * len(requests), "each attempt has its record")
    shown = {record["userIdentity"].get("accessKeyId") for record in refused}
    holds({f"{secret[:4]}...", known, former} <= shown, shown)


@claim
def a_command_dumps_no_core() -> None:
    def allow_core_dumps() -> None:
        resource.setrlimit(resource.RLIMIT_CORE, (resource.getrlimit(resource.RLIMIT_CORE)[1],) * 2)

    holds(resource.getrlimit(resource.RLIMIT_CORE)[1] != 0, "this shell could allow core dumps")
    restore = ["restore", f"{work}/eu.backup", "--identity", f"{work}/keys/identity.key", "--to", EU, "--yes"]
    for words in (restore, ["keys", "list", "--region", EU]):
        words = [BINARY, *words, "--cluster", cluster.file]
        with frozen(cluster, EU), subprocess.Popen(words, preexec_fn=allow_core_dumps) as waiting:
            limits = Path(f"/proc/{waiting.pid}/limits")
            try:
                eventually("the limit is 0", lambda limits=limits: re.search("core file size +0 ", limits.read_text()))
            finally:
                waiting.kill()


@claim
def the_agent_shows_its_status_only_under_the_names_of_this_machine() -> None:
    with Agent(cluster) as agent:
        for host, expected in (("site.example", 421), ("localhost.site.example", 421), ("localhost:1", 200)):
            connection = http.client.HTTPConnection(agent.address, timeout=30)
            connection.request("GET", "/status", headers={"Host": host})
            equal(connection.getresponse().status, expected, host)
            connection.close()
        equal(agent.get("/status")[0], 200)


if __name__ == "__main__":
    alone("acceptance.custody")
    BINARY = sys.argv[1]
    with tempfile.TemporaryDirectory(prefix="meridian-clients-") as work:
        output_of(BINARY, "backup", "keygen", "--out", f"{work}/keys")
        with Installed(BINARY, HOSTS, "clients", "--backup-recipient", f"{work}/keys/recipient.pub") as cluster:
            cluster.start(*REGIONS)
            await_health()
            admin = {region: cluster.kms(region) for region in REGIONS}
            shop = user("shop", ALLOW_KMS)
            sys.exit(run(f"custody, {BINARY}"))
