"""With the defaults, access that was ended stays ended.

Usage: `python -m acceptance.ended_access MERIDIAN`.
"""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from harness.alone import alone
from harness.checks import claim, equal, eventually, holds, run
from harness.cluster import COMMAND_SECONDS, output_of
from harness.installed import API_PORT, Installed
from harness.regions import ACCOUNT, create, replicate, session

US, EU, AP = REGIONS = ("us-east-1", "eu-west-1", "ap-southeast-1")
HOSTS = {US: "127.0.0.11", EU: "127.0.0.12", AP: "127.0.0.13"}
RETRY, DENIED = "DependencyTimeoutException", "AccessDeniedException"
GITHUB = "token.actions.githubusercontent.com"


def answer(call: Any, **request: Any) -> str:
    try:
        call(**request)
    except ClientError as error:
        return error.response["Error"]["Code"]
    except BotoCoreError:
        return "no answer"
    return "ok"


def command(*arguments: str, file: str | None = None) -> subprocess.CompletedProcess[str]:
    words = [BINARY, *arguments, "--cluster", file or cluster.file]
    return subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=2 * COMMAND_SECONDS)


def await_health() -> None:
    eventually("the cluster is healthy", lambda: command("status").returncode == 0)


def user(name: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:user/{name}"


def document(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def key_policy(denied: str | list[str]) -> str:
    everything = {"Action": "kms:*", "Resource": "*"}
    return document(
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, **everything},
        {"Effect": "Deny", "Principal": {"AWS": denied}, **everything},
    )


def create_role(name: str, statement: dict[str, Any]) -> subprocess.CompletedProcess[str]:
    Path(work, "trust.json").write_text(document({"Effect": "Allow", **statement}))
    return command("identity", "role", "create", name, "--trust", f"{work}/trust.json")


class Revoked:
    """A snapshot of eu-west-1, after which the grant of the user `leaver` was revoked."""

    def __init__(self) -> None:
        await_health()
        self.key_id = create(admin[EU])
        self.blob = admin[EU].encrypt(KeyId=self.key_id, Plaintext=b"card")["CiphertextBlob"]
        grant = admin[EU].create_grant(KeyId=self.key_id, GranteePrincipal=user("leaver"), Operations=["Decrypt"])
        self.grant_id = grant["GrantId"]
        eventually("the grant works", lambda: self.answer() == "ok")

        self.snapshot = Path(tempfile.mkdtemp(dir=work))
        cluster.stop(EU)
        copy(cluster.directory / EU, self.snapshot, "data", "backups")
        cluster.start(EU)
        self.revoke()

        # A clean stop reports the last change to the other Regions.
        cluster.stop(EU)
        self.latest = Path(tempfile.mkdtemp(dir=work))
        copy(cluster.directory / EU, self.latest, "backups")

    def revoke(self) -> None:
        admin[EU].revoke_grant(KeyId=self.key_id, GrantId=self.grant_id)

    def answer(self) -> str:
        return answer(leaver.decrypt, CiphertextBlob=self.blob)

    def start_with(self, wanted: str, *parts: str) -> None:
        """Puts parts of the snapshot back, and calls the Region from its first moment on."""

        def has_answer() -> bool:
            found = self.answer()
            holds(found != "ok", "the revoked grant works")
            return found == wanted

        copy(self.snapshot, cluster.directory / EU, *parts)
        cluster.launch(EU)
        eventually(f"the grantee gets {wanted}", has_answer)


def copy(source: Path, target: Path, *parts: str) -> None:
    for part in parts:
        shutil.rmtree(target / part, ignore_errors=True)
        shutil.copytree(source / part, target / part)


def start_without_disk_and_folder() -> None:
    shutil.rmtree(cluster.directory / EU / "data")
    for file in (cluster.directory / EU / "backups").iterdir():
        file.unlink()
    cluster.start(EU)
    eventually("the replica works", lambda: answer(admin[EU].decrypt, CiphertextBlob=shared_blob) == "ok")


def restore(source: Path) -> int:
    return command("restore", str(source), "--identity", f"{work}/keys/identity.key", "--to", EU, "--yes").returncode


@claim
def a_name_that_no_principal_has_is_refused_unless_a_stored_policy_has_it() -> None:
    cluster.run("identity", "user", "create", "contractor", "--path", "/external/")
    right, wrong = key_policy(user("external/contractor")), key_policy(user("contractor"))
    key_id = create(admin[AP], MultiRegion=True, Policy=right)

    malformed = "MalformedPolicyDocumentException"
    equal(answer(admin[AP].create_key, Policy=wrong), malformed)
    equal(answer(admin[AP].put_key_policy, KeyId=key_id, Policy=wrong), malformed)
    equal(answer(admin[AP].replicate_key, KeyId=key_id, ReplicaRegion=US, Policy=wrong), malformed)
    grant = {"KeyId": key_id, "GranteePrincipal": user("contractor"), "Operations": ["Decrypt"]}
    equal(answer(admin[AP].create_grant, **grant), "InvalidArnException")
    refused = create_role("audit", {"Action": "sts:AssumeRole", "Principal": {"AWS": user("contractor")}})
    holds(refused.returncode != 0 and user("contractor") in refused.stderr, refused.stderr)

    replicate(admin[AP], admin[US], key_id)
    cluster.run("identity", "user", "delete", "contractor", "--yes")
    eventually("the name has no principal", lambda: answer(admin[US].create_key, Policy=right) == malformed)
    admin[AP].put_key_policy(KeyId=key_id, Policy=right)
    admin[US].put_key_policy(KeyId=key_id, Policy=right)
    replicate(admin[AP], admin[EU], key_id, Policy=right)


@claim
def a_policy_that_is_put_again_keeps_the_meaning_of_its_names() -> None:
    iam = cluster.client("iam", US, f"https://{HOSTS[US]}:{API_PORT}")
    for name in ("mover", "quitter"):
        iam.create_user(UserName=name)
    quitter_id = iam.get_user(UserName="quitter")["User"]["UserId"]
    policy = key_policy([user("mover"), user("quitter")])
    trust = document({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": user("quitter")}})
    key_id = create(admin[US], MultiRegion=True, Policy=policy)
    iam.create_role(RoleName="support", AssumeRolePolicyDocument=trust)

    iam.update_user(UserName="mover", NewPath="/external/")
    iam.delete_user(UserName="quitter")
    grant = {"KeyId": key_id, "GranteePrincipal": user("quitter"), "Operations": ["Decrypt"]}
    equal(answer(admin[US].create_grant, **grant), "InvalidArnException")
    replicate(admin[US], admin[EU], key_id, Policy=policy)
    admin[US].put_key_policy(KeyId=key_id, Policy=policy)
    equal(answer(iam.update_assume_role_policy, RoleName="support", PolicyDocument=trust), "MalformedPolicyDocument")

    iam.create_user(UserName="quitter")
    for region in (US, EU):
        stored = json.loads(admin[region].get_key_policy(KeyId=key_id)["Policy"])
        equal(stored["Statement"][1]["Principal"]["AWS"], [user("external/mover"), quitter_id])
    equal(answer(admin[US].put_key_policy, KeyId=key_id, Policy=policy), "MalformedPolicyDocumentException")


@claim
def a_role_cannot_trust_every_repository() -> None:
    def trusting(subject: str) -> dict[str, Any]:
        return {
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Principal": {"Federated": f"arn:aws:iam::{ACCOUNT}:oidc-provider/{GITHUB}"},
            "Condition": {"StringLike": {f"{GITHUB}:sub": subject}},
        }

    refused = create_role("deploy", trusting("repo:*"))
    holds(refused.returncode != 0 and f"{GITHUB}:sub" in refused.stderr, refused.stderr)
    equal(create_role("deploy", trusting("repo:shop/*")).returncode, 0)


@claim
def an_older_copy_serves_no_key_until_it_has_the_later_changes() -> None:
    revoked = Revoked()
    revoked.start_with(RETRY, "data", "backups")
    equal(answer(admin[EU].decrypt, CiphertextBlob=shared_blob), RETRY)
    equal(answer(admin[EU].describe_key, KeyId="alias/none"), RETRY)
    holds(not cluster.is_ready(EU), "the Region is ready")
    holds("lacks changes" in command("status").stdout, "status does not name the cause")
    stop = command("keys", "disable", "alias/shared", "--everywhere", "--yes")
    holds(stop.returncode == 2 and "may mean another key" in stop.stderr, stop.stderr)

    equal(restore(revoked.latest / "backups"), 0)
    equal(revoked.answer(), DENIED)
    admin[EU].decrypt(CiphertextBlob=shared_blob)


@claim
def an_empty_disk_serves_until_it_gets_an_earlier_copy_of_its_folder() -> None:
    revoked = Revoked()
    start_without_disk_and_folder()

    equal(restore(revoked.snapshot / "backups"), 1)
    equal((revoked.answer(), cluster.is_ready(EU)), (RETRY, False))
    revoked.revoke()
    cluster.run("region", "stop-waiting", EU, "--yes")
    equal(revoked.answer(), DENIED)


@claim
def a_backup_file_is_served_at_once_only_if_it_has_the_last_change() -> None:
    for is_revoked_later in (False, True):
        await_health()
        key_id = create(admin[EU])
        blob = admin[EU].encrypt(KeyId=key_id, Plaintext=b"card")["CiphertextBlob"]
        grant = admin[EU].create_grant(KeyId=key_id, GranteePrincipal=user("leaver"), Operations=["Decrypt"])
        file = Path(work, f"{key_id}.backup")
        cluster.run("backup", EU, "--to", str(file), "--recipient", f"{work}/keys/recipient.pub")
        if is_revoked_later:
            admin[EU].revoke_grant(KeyId=key_id, GrantId=grant["GrantId"])
        cluster.stop(EU)
        start_without_disk_and_folder()

        # Either way the Region is incomplete, until an operator gives up the lost folder.
        equal(restore(file), 1)
        wanted = RETRY if is_revoked_later else "ok"
        equal(answer(leaver.decrypt, CiphertextBlob=blob), wanted)
        cluster.stop(EU)
        cluster.launch(EU)
        eventually("the node is up", lambda: cluster.is_up(EU))
        equal(answer(admin[EU].decrypt, CiphertextBlob=blob), wanted)
        cluster.run("region", "stop-waiting", EU, "--yes")


@claim
def the_latest_folder_is_restored_without_a_pause() -> None:
    revoked = Revoked()
    start_without_disk_and_folder()
    log = cluster.directory / EU / "node.log"
    pauses = log.read_text().count("serves no key")

    equal(restore(revoked.latest / "backups"), 0)
    equal((revoked.answer(), log.read_text().count("serves no key")), (DENIED, pauses))


@claim
def an_operator_ends_the_wait_without_a_majority() -> None:
    revoked = Revoked()
    revoked.start_with(RETRY, "data", "backups")
    for region in REGIONS:
        cluster.stop(region, signal.SIGKILL)
    cluster.launch(EU)
    eventually("the Region still refuses", lambda: answer(admin[EU].decrypt, CiphertextBlob=revoked.blob) == RETRY)

    cluster.run("region", "stop-waiting", EU, "--yes")
    admin[EU].decrypt(CiphertextBlob=revoked.blob)
    equal(answer(admin[EU].create_key, Policy=key_policy(user("newcomer"))), RETRY)
    cluster.start(US, AP)


@claim
def ended_sessions_stay_ended_after_an_older_copy() -> None:
    host = "127.0.0.21"
    with Installed(BINARY, {US: host}, "single", "--backup-recipient", f"{work}/keys/recipient.pub") as single:
        reach = {"endpoint_url": f"https://{host}:{API_PORT}", "verify": str(single.authority)}
        once = Config(retries={"max_attempts": 0})

        def new_session() -> Any:
            given = sts.get_session_token()["Credentials"]
            keys = {"aws_access_key_id": given["AccessKeyId"], "aws_secret_access_key": given["SecretAccessKey"]}
            return session(US, "", "").client(
                "sts", aws_session_token=given["SessionToken"], config=once, **keys, **reach
            )

        single.start(US)
        single.run("identity", "user", "create", "robbed")
        created = json.loads(single.run("identity", "access-key", "create", "robbed", "--output", "json"))
        sts = session(US, created["access_key_id"], created["secret_access_key"]).client("sts", config=once, **reach)
        stolen = eventually("a session begins", new_session)
        equal(answer(stolen.get_caller_identity), "ok")

        snapshot = Path(tempfile.mkdtemp(dir=work))
        single.stop(US)
        copy(single.directory / US, snapshot, "data")
        single.start(US)
        single.run("identity", "session-key", "rotate", "--end-sessions", "--yes")
        single.stop(US)
        copy(snapshot, single.directory / US, "data")
        single.start(US)

        equal(answer(eventually("a session begins", new_session).get_caller_identity), "ok")
        equal(answer(stolen.get_caller_identity), "InvalidClientTokenId")


@claim
def a_revocation_spares_another_issuers_certificate_with_the_same_number() -> None:
    def openssl(words: str) -> None:
        subprocess.run(["openssl", *words.split()], cwd=work, check=True, capture_output=True, timeout=COMMAND_SECONDS)

    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    for name in ("machines", "people"):
        openssl(f"req -x509 {new_key} -subj /CN={name} -keyout {name}.key -out {name}.pem")
        for region in REGIONS:
            with open(cluster.directory / region / "ca.pem", "a") as bundle:
                bundle.write(Path(work, f"{name}.pem").read_text())

        shutil.copytree(cluster.directory / "ca", f"{work}/{name}/ca")
        shutil.copy(cluster.file, f"{work}/{name}")
        openssl(
            f"req -x509 {new_key} -subj /CN=operator -CA {name}.pem -CAkey {name}.key -set_serial 0x1000"
            " -addext basicConstraints=CA:false -addext subjectAltName=URI:spiffe://clients/operator"
            f" -keyout {name}/operator-key.pem -out {name}/operator.pem"
        )
    for node in cluster.nodes.values():
        node.send_signal(signal.SIGHUP)

    def is_accepted(name: str) -> bool:
        return command("operator", "list", file=f"{work}/{name}/cluster.toml").returncode == 0

    eventually("both certificates work", lambda: is_accepted("machines") and is_accepted("people"))
    equal(command("certificates", "revoke", "1000", "--yes").returncode, 2)
    revocation = ("certificates", "revoke", f"{work}/machines/operator.pem", "--yes")
    equal(command(*revocation, file=f"{work}/people/cluster.toml").returncode, 0)
    eventually("the certificate is refused", lambda: not is_accepted("machines"))
    holds(is_accepted("people"), "the other certificate is refused")

    cluster.run("certificates", "revoke", "1000@any", "--yes")
    eventually("both are refused", lambda: not is_accepted("people"))


if __name__ == "__main__":
    alone("acceptance.ended_access")
    BINARY = sys.argv[1]
    with tempfile.TemporaryDirectory(prefix="meridian-clients-") as work:
        output_of(BINARY, "backup", "keygen", "--out", f"{work}/keys")
        with Installed(BINARY, HOSTS, "clients", "--backup-recipient", f"{work}/keys/recipient.pub") as cluster:
            cluster.start(*REGIONS)
            await_health()
            admin = {region: cluster.kms(region) for region in REGIONS}

            cluster.run("identity", "user", "create", "leaver")
            created = json.loads(cluster.run("identity", "access-key", "create", "leaver", "--output", "json"))
            leaver = session(EU, created["access_key_id"], created["secret_access_key"]).client(
                "kms",
                endpoint_url=f"https://{HOSTS[EU]}:{API_PORT}",
                verify=str(cluster.authority),
                config=Config(retries={"max_attempts": 0}),
            )

            shared = create(admin[US], MultiRegion=True)
            replicate(admin[US], admin[EU], shared)
            admin[US].create_alias(AliasName="alias/shared", TargetKeyId=shared)
            shared_blob = admin[US].encrypt(KeyId=shared, Plaintext=b"card")["CiphertextBlob"]
            sys.exit(run(f"access that was ended, {BINARY}"))
