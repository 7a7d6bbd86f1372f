"""Unchanged clients behind `meridian agent`, against a cluster from `meridian init`.

Usage: `python -m acceptance.agent MERIDIAN`.

The claims assert which Region answers, and no times: `agent_cost` measures those. The agents are patient, so that
a busy machine does not look like a failed Region.
"""

import base64
import datetime
import json
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from unittest import mock

import boto3
from aws_cryptographic_material_providers.mpl import AwsCryptographicMaterialProviders
from aws_cryptographic_material_providers.mpl.config import MaterialProvidersConfig
from aws_cryptographic_material_providers.mpl.models import CreateAwsKmsKeyringInput
from aws_encryption_sdk import EncryptionSDKClient
from botocore.config import Config
from botocore.exceptions import ClientError

from harness import issuer
from harness.agent import Agent, Proxy, clean_environment, frozen
from harness.alone import alone
from harness.checks import about, claim, equal, eventually, fail, holds, refused, run
from harness.cluster import COMMAND_SECONDS, output_of
from harness.installed import API_PORT, Installed
from harness.page import blocks
from harness.regions import ACCOUNT, AP, EU, US, arn, create, replicate, session
from harness.signed import Connection

PAGE = Path(__file__).resolve().parents[2] / "docs" / "agent.md"
HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
PATIENT = "--patience=10s"
PLAIN = b"attack at dawn"
ROLE = f"arn:aws:iam::{ACCOUNT}:role/orders"
OTHER_ACCOUNT = "444455556666"
STRANGER = ("stranger", "stranger-secret-of-some-length")


def direct(region):
    return f"--endpoint={region}=https://{HOSTS[region]}:{API_PORT}"


def key_in(*replicas, **arguments):
    key_id = create(admin[US], MultiRegion=True, **arguments)
    for region in replicas:
        replicate(admin[US], admin[region], key_id)
    return key_id


def alias(name, **keys):
    for region, key_id in zip((US, EU), (keys["us"], keys["eu"]), strict=True):
        admin[region].create_alias(AliasName=f"alias/{name}", TargetKeyId=key_id)
    return f"alias/{name}"


def records(region):
    search = ["audit", "search", "--data-dir", str(cluster.directory / region / "data"), "--output", "json"]
    return json.loads(output_of(cluster.binary, *search))


def fails(code, words, call, **arguments):
    """Checks that a call fails with this code, and that the message has these words."""
    try:
        answer = call(**arguments)
    except ClientError as error:
        holds(error.response["Error"]["Code"] == code and words in str(error), f"{code} with {words!r}: {error}")
    else:
        fail(f"expected {code} with {words!r}, came {answer}")


def unavailable(words, call, **arguments):
    fails("ServiceUnavailableException", words, call, **arguments)


def program(agent, **variables):
    """Returns a KMS client that knows only its environment, which names the agent."""
    settings = clean_environment(AWS_ENDPOINT_URL=agent.url, AWS_DEFAULT_REGION=US, **variables)
    with mock.patch.dict(os.environ, settings, clear=True):
        kms = boto3.Session().client("kms", config=Config(retries={"max_attempts": 0}))
        # The client of STS is created, and reads the environment, whenever the session is renewed.
        kms.environment = settings
        return kms


def make_renewal_due(client):
    """Makes a client renew its session at the next call. botocore has no public way to do that."""
    client._get_credentials()._expiry_time = datetime.datetime.now(datetime.UTC)


def aws(agent, *arguments):
    settings = clean_environment(AWS_CONFIG_FILE=str(cluster.directory / "aws.config"), AWS_ENDPOINT_URL=agent.url)
    command = [sys.executable, "-m", "awscli", "kms", *arguments]
    return json.loads(subprocess.check_output(command, env=settings, timeout=COMMAND_SECONDS))


def unchanged_clients_work(agent):
    """Uses the key with each client while us-east-1 is down."""
    kms, before = agent.client(), len(records(EU))
    with about("boto3"):
        for name in (key, arn(US, key), "alias/app", f"arn:aws:kms:{US}:{ACCOUNT}:alias/app"):
            sealed = kms.encrypt(KeyId=name, Plaintext=PLAIN)
            opened = kms.decrypt(KeyId=name, CiphertextBlob=sealed["CiphertextBlob"])
            equal([sealed["KeyId"], opened["KeyId"], opened["Plaintext"]], [arn(US, key), arn(US, key), PLAIN])
        equal(kms.decrypt(CiphertextBlob=old_blob)["Plaintext"], PLAIN)
        again = kms.re_encrypt(CiphertextBlob=old_blob, DestinationKeyId=arn(US, other))
        equal([again["SourceKeyId"], again["KeyId"]], [arn(US, key), arn(US, other)])
        described = kms.describe_key(KeyId="alias/app")["KeyMetadata"]
        equal(
            [described["Arn"], described["MultiRegionConfiguration"]["MultiRegionKeyType"]], [arn(US, key), "PRIMARY"]
        )
        signed = {"KeyId": signer, "Message": PLAIN, "SigningAlgorithm": "ECDSA_SHA_256"}
        holds(kms.verify(**signed, Signature=kms.sign(**signed)["Signature"])["SignatureValid"], "the signature")
        equal(kms.get_public_key(KeyId=signer)["KeyId"], arn(US, signer))
        equal(kms.generate_data_key_pair(KeyId=key, KeyPairSpec="ECC_NIST_P256")["KeyId"], arn(US, key))
        equal(len(kms.generate_random(NumberOfBytes=8)["Plaintext"]), 8)
    with about("the AWS CLI"):
        blob = work / "blob"
        blob.write_bytes(
            base64.b64decode(aws(agent, "encrypt", "--key-id", key, "--plaintext", "dawn")["CiphertextBlob"])
        )
        equal(base64.b64decode(aws(agent, "decrypt", "--ciphertext-blob", f"fileb://{blob}")["Plaintext"]), b"dawn")
    with about("the Encryption SDK's strict keyring"):
        providers = AwsCryptographicMaterialProviders(config=MaterialProvidersConfig())
        keyring = providers.create_aws_kms_keyring(CreateAwsKmsKeyringInput(kms_key_id=arn(US, key), kms_client=kms))
        message = EncryptionSDKClient().encrypt(source=PLAIN, keyring=keyring)[0]
        equal(EncryptionSDKClient().decrypt(source=message, keyring=keyring)[0], PLAIN)
    # botocore reuses a cached session that has over 15 minutes left. The pod's lasts an hour, so it is issued once.
    role = {"AWS_CONFIG_FILE": str(work / "roles.config")}
    for profile, issued in (("role", 2), ("pod", 1)):
        with about(f"sessions of the profile {profile}"):
            known, client = agent.metric("sessions"), program(agent, AWS_PROFILE=profile, **role)
            with mock.patch.dict(os.environ, client.environment, clear=True):
                equal(client.decrypt(CiphertextBlob=old_blob)["Plaintext"], PLAIN)
                make_renewal_due(client)
                equal(client.decrypt(CiphertextBlob=old_blob)["Plaintext"], PLAIN)
            holds(agent.metric("sessions") >= known + issued, f"{issued} sessions were issued")
    with about("the audit log"):
        new = [it for it in records(EU)[before:] if it["userIdentity"].get("arn") or "Assume" in it["eventName"]]
        new = [it for it in new if "failoverCheck" not in it.get("additionalEventData", {})]
        equal({it.get("additionalEventData", {}).get("failoverFrom") for it in new}, {US})
        callers = {
            it["userIdentity"]["arn"].split(":")[5].rpartition("/")[0] for it in new if it["eventName"] == "Decrypt"
        }
        equal(callers, {"user", "assumed-role/orders"})


@claim
def it_refuses_to_start_where_plaintext_would_leave_the_machine_without_tls():
    for options, code, words in (
        (["--listen=0.0.0.0:0", direct(US)], 64, "loopback only"),
        ([f"--endpoint={US}=http://kms.example.net"], 2, "needs https"),
        ([f"--endpoint={US}=http://127.0.0.1:8760"], 64, "the agent itself"),
        ([], 64, "no --endpoint is given"),
    ):
        command = [cluster.binary, "agent", *options]
        done = subprocess.run(command, env=clean_environment(), capture_output=True, text=True, timeout=COMMAND_SECONDS)
        equal((done.returncode, words in done.stderr), (code, True), done.stderr)


@claim
def it_sends_nothing_to_a_region_whose_certificate_it_cannot_verify_until_its_file_has_the_authority():
    with Installed(cluster.binary, HOSTS) as unrelated:
        (work / "trusted.pem").write_bytes(unrelated.authority.read_bytes())
    with Agent(cluster, PATIENT, f"--ca={work / 'trusted.pem'}") as agent:
        unavailable("invalid peer certificate", agent.client().encrypt, KeyId=key, Plaintext=PLAIN)
        equal([agent.get("/readyz")[0], agent.get("/healthz")[0]], [503, 200])
        (work / "trusted.pem").write_bytes(cluster.authority.read_bytes())
        agent.await_usable(US)
        equal(agent.get("/readyz")[0], 200)

        (work / "trusted.pem").write_text("-----BEGIN CERTIFICATE-----\n")
        eventually("a warning", lambda: agent.lines("the CAs cannot be read again; the former ones stay"))
        # A change gets a new connection.
        agent.client().create_key()

        (work / "trusted.pem").write_bytes(cluster.authority.read_bytes())
        agent.process.send_signal(signal.SIGHUP)
        eventually("a reload", lambda: agent.lines("access keys and CAs were read again"))


@claim
def no_further_region_is_asked_after_a_refusal_and_an_unlisted_region_is_not_used():
    proxies = [Proxy(cluster, region) for region in (US, EU, AP)]
    us, eu, ap = proxies
    disabled, disabled_in_europe = key_in(EU, AP), key_in(EU, AP)
    with Agent(cluster, PATIENT, *(proxy.option for proxy in proxies)) as agent:
        admin[US].disable_key(KeyId=disabled)
        for _ in range(5):
            refused("DisabledException", None, agent.client().encrypt, KeyId=disabled, Plaintext=PLAIN)
        refused("NotFoundException", None, agent.client().encrypt, KeyId="alias/absent", Plaintext=PLAIN)
        equal([len(us.seen), eu.seen, ap.seen], [6, [], []])
        us.fault = (500, "KMSInternalException")
        admin[EU].disable_key(KeyId=disabled_in_europe)
        fails("KMSInternalException", "has refused this call", agent.client().encrypt, KeyId=disabled, Plaintext=PLAIN)
        fails(
            "KMSInternalException", f"{EU}: Disabled", agent.client().encrypt, KeyId=disabled_in_europe, Plaintext=PLAIN
        )
        # The key is new to the agent, so the refusal is that of a dry run.
        equal([eu.seen, ap.seen], [[], []])
    with Agent(cluster, PATIENT, f"--region={US}", f"--region={EU}") as agent:
        fails("InvalidSignatureException", f"and not {AP}", agent.client(region=AP).list_keys)
    with Agent(cluster, PATIENT, f"--region={EU}") as agent:
        equal(agent.client("sts").get_caller_identity()["Account"], ACCOUNT, "STS, signed for the global Region")


@claim
def throttling_and_server_errors_fail_over_but_a_change_is_sent_once():
    us, eu = Proxy(cluster, US), Proxy(cluster, EU)
    for fault in ((400, "ThrottlingException"), (500, "KMSInternalException"), "lose"):
        with about(fault), Agent(cluster, PATIENT, us.option, eu.option) as agent:
            us.fault, us.seen, eu.seen, kms = fault, [], [], agent.client()
            agent.await_usable(US, EU)
            code, words = ("ServiceUnavailableException", "may have taken") if fault == "lose" else (fault[1], "")
            before = len(admin[US].list_keys()["Keys"])
            fails(code, words, kms.create_key)
            equal([us.seen, eu.seen], [["CreateKey"], []])
            equal(len(admin[US].list_keys()["Keys"]) - before, int(fault == "lose"), "keys that were created")
            equal(kms.encrypt(KeyId=key, Plaintext=PLAIN)["KeyId"], arn(US, key))
            equal([set(us.seen[1:]), eu.seen], [{"Encrypt"}, ["Encrypt"]])
            fails(code, "is a single-Region key", kms.encrypt, KeyId=single, Plaintext=PLAIN)
            eu.fault = fault
            fails(code, "No listed Region", kms.encrypt, KeyId=key, Plaintext=PLAIN)
            eu.fault = None


@claim
def bodies_and_connections_are_bounded():
    with Agent(cluster, PATIENT) as agent:
        connection = Connection(agent.url, US, cluster.credentials())
        equal(connection.send("Encrypt", b" " * (2**20 + 1)).code, "RequestEntityTooLargeException")
        connection.http.close()
        host, port = agent.address.split(":")
        sockets = [socket.create_connection((host, int(port)), COMMAND_SECONDS) for _ in range(520)]
        equal(sockets[-1].recv(1), b"", "a connection beyond the limit is closed")
        sockets[0].sendall(b"GET /healthz HTTP/1.1\r\nHost: agent\r\n\r\n")
        holds(sockets[0].recv(100).startswith(b"HTTP/1.1 200"), "an earlier connection is served")
        for each in sockets:
            each.close()


@claim
def unchanged_clients_work_while_their_region_is_frozen_and_return_to_it():
    with Agent(cluster, "--patience=3s") as agent:
        kms = agent.client()
        agent.await_usable(*HOSTS)
        kms.encrypt(KeyId="alias/app", Plaintext=PLAIN)
        with ThreadPoolExecutor() as pool, frozen(cluster, US):
            unchanged_clients_work(agent)
            waiting = [pool.submit(kms.encrypt, KeyId=single, Plaintext=PLAIN), pool.submit(kms.create_key)]
            equal(wait(waiting, timeout=1).done, set(), "calls that can go nowhere else wait for their Region")
        equal([call.exception() for call in waiting], [None, None])
        agent.await_usable(US)
        answered = kms.encrypt(KeyId=key, Plaintext=PLAIN)["ResponseMetadata"]["RequestId"]
        (record,) = [it for it in records(US) if it.get("requestID") == answered]
        holds("failoverFrom" not in record["additionalEventData"], "the call has not failed over")
        equal([(it["from"], it["region"]) for it in agent.lines("the agent changes Region")], [(US, EU), (EU, US)])
        served = set(re.findall(r"^# TYPE (\w+)", agent.get("/metrics")[1], re.MULTILINE))
        equal(served, set(re.findall(r"^\| `(meridian_agent_\w+)`", PAGE.read_text(), re.MULTILINE)))
        log = agent.log_file.read_text()
        for secret in (cluster.credentials()[1], PLAIN.decode(), base64.b64encode(PLAIN).decode(), "Signature="):
            holds(secret not in log, "the log has no secret")


@claim
def only_what_is_safe_fails_over_when_the_region_is_killed():
    shared = {"Effect": "Allow", "Principal": {"AWS": [ACCOUNT, OTHER_ACCOUNT]}, "Action": "kms:*", "Resource": "*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [shared]})
    # Another account may use this key in us-east-1 and ap-southeast-1, but not in eu-west-1.
    lent, far = key_in(EU, Policy=policy), key_in(AP)
    replicate(admin[US], admin[AP], lent, Policy=policy)
    lent_blob, far_blob, single_blob = (admin[US].encrypt(KeyId=it, Plaintext=PLAIN) for it in (lent, far, single))
    other_signer = key_in(EU, KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    two_keys, two_signers = alias("two", us=key, eu=other), alias("signers", us=signer, eu=other_signer)
    local, moved = alias("local", us=single, eu=key), alias("moved", us=key, eu=key)
    unseen = alias("unseen", us=key, eu=create(admin[EU]))
    grant = admin[US].create_grant(KeyId=key, GranteePrincipal=ROLE, Operations=["Encrypt"])["GrantToken"]
    stranger = {"AWS_ACCESS_KEY_ID": STRANGER[0], "AWS_SECRET_ACCESS_KEY": STRANGER[1]}
    with Agent(cluster, PATIENT, **stranger) as agent:
        kms, foreign = agent.client(), agent.client(credentials=STRANGER)
        for name in (two_keys, local, moved):
            kms.encrypt(KeyId=name, Plaintext=PLAIN)
        kms.update_alias(AliasName=moved, TargetKeyId=other)
        signed = {"KeyId": two_signers, "Message": PLAIN, "SigningAlgorithm": "ECDSA_SHA_256"}
        signature = kms.sign(**signed)["Signature"]
        equal(foreign.decrypt(CiphertextBlob=lent_blob["CiphertextBlob"])["Plaintext"], PLAIN)
        # The agent has the secret of no session that was issued elsewhere.
        sts = cluster.client("sts", US, f"https://{HOSTS[US]}:{API_PORT}")
        issued = sts.assume_role(RoleArn=ROLE, RoleSessionName="elsewhere")["Credentials"]
        equal(agent.status()[0], 1, "not every use can fail over")
        cluster.stop(US, signal.SIGKILL)
        unchanged_clients_work(agent)

        with about("aliases"):
            unavailable("does not name the key's replica", kms.encrypt, KeyId=two_keys, Plaintext=PLAIN)
            unavailable("does not name the key's replica", kms.encrypt, KeyId=moved, Plaintext=PLAIN)
            unavailable("This is a single-Region key", kms.encrypt, KeyId=local, Plaintext=PLAIN)
            unavailable("does not name the key's replica", kms.encrypt, KeyId=unseen, Plaintext=PLAIN)
            unavailable("does not name the key's replica", kms.sign, **signed)
            holds(kms.verify(**signed, Signature=signature)["SignatureValid"], "the key last seen verifies")
            refused("KMSInvalidSignatureException", None, kms.verify, **signed | {"Message": b"x"}, Signature=signature)
        with about("replicas and grants"):
            equal(kms.decrypt(CiphertextBlob=far_blob["CiphertextBlob"])["KeyId"], arn(US, far))
            equal(kms.encrypt(KeyId=key, Plaintext=PLAIN, GrantTokens=[grant])["KeyId"], arn(US, key))
            fails(
                "AccessDeniedException", "No listed Region", foreign.decrypt, CiphertextBlob=lent_blob["CiphertextBlob"]
            )
            with Agent(cluster, PATIENT, **stranger) as started_late:
                late = started_late.client(credentials=STRANGER)
                unavailable("No listed Region", late.decrypt, CiphertextBlob=lent_blob["CiphertextBlob"])
                equal(started_late.client().decrypt(CiphertextBlob=far_blob["CiphertextBlob"])["Plaintext"], PLAIN)
            fails("AccessDeniedException", "No listed Region", foreign.encrypt, KeyId=arn(US, lent), Plaintext=PLAIN)

        failed_over, use = (
            agent.metric(f'attempts_total{{outcome="ok",region="{EU}"}}'),
            {"KeyId": key, "Plaintext": PLAIN},
        )
        holds(failed_over > 0, "attempts are counted")
        with about("what stays in its Region"):
            unavailable("is a single-Region key", kms.decrypt, CiphertextBlob=single_blob["CiphertextBlob"])
            unavailable("is a single-Region key", kms.re_encrypt, CiphertextBlob=old_blob, DestinationKeyId=single)
            unavailable(f"an ARN of {EU}", kms.encrypt, KeyId=arn(EU, key), Plaintext=PLAIN)
            unavailable("belongs to one Region", kms.list_aliases)
            unavailable("The request was not sent", kms.disable_key, KeyId=key)
            again = Config(retries={"total_max_attempts": 2})
            retrying = session(US, *cluster.credentials()).client("kms", endpoint_url=agent.url, config=again)
            unavailable("an earlier one may have taken effect", retrying.disable_key, KeyId=key)
        with about("signatures"):
            wrong = agent.client(credentials=(cluster.credentials()[0], "wrong"))
            unavailable("does not match", wrong.encrypt, **use)
            earlier = datetime.datetime.now(datetime.UTC).replace(tzinfo=None) - datetime.timedelta(minutes=6)
            with mock.patch("botocore.auth.get_current_datetime", return_value=earlier):
                unavailable("Signature expired", kms.encrypt, **use)
            names = {"AWS_ACCESS_KEY_ID": "AccessKeyId", "AWS_SECRET_ACCESS_KEY": "SecretAccessKey"}
            names["AWS_SESSION_TOKEN"] = "SessionToken"
            elsewhere = program(agent, **{variable: issued[name] for variable, name in names.items()})
            unavailable("does not know the request's access key", elsewhere.encrypt, **use)
        equal(agent.metric(f'attempts_total{{outcome="ok",region="{EU}"}}'), failed_over, "calls of eu-west-1")


@claim
def the_example_of_the_page_works_when_the_agent_starts_after_the_region_has_died():
    (commands,) = [block for block in blocks(PAGE, "sh") if "meridian agent" in block]
    commands = commands.replace("kms-use1.example.net", HOSTS[US]).replace("kms-euw1.example.net", HOSTS[EU])
    access_key, secret = cluster.credentials()
    settings = clean_environment(AWS_ACCESS_KEY_ID=access_key, AWS_SECRET_ACCESS_KEY=secret)
    settings["PATH"] = os.pathsep.join([str(Path(cluster.binary).parent), str(Path(sys.executable).parent), os.defpath])
    script = ["bash", "-ec", commands]
    done = subprocess.run(
        script, cwd=cluster.authority.parent, env=settings, capture_output=True, timeout=COMMAND_SECONDS
    )
    holds(done.returncode == 0 and b'"Plaintext"' in done.stdout, f"{done}")


def prepare():
    """Adds an issuer and another account to the Regions' files, and writes the profiles of a role."""
    (work / "keys.json").write_text(issuer.key_set())
    (work / "token").write_text(issuer.token())
    for region in HOSTS:
        with open(cluster.directory / region / "node.toml", "a") as file:
            file.write(f'\n[[sts.oidc_issuers]]\nurl = "{issuer.ISSUER}"\nkeys = "{work / "keys.json"}"\n')
        with open(cluster.directory / region / "principals.toml", "a") as file:
            file.write(f'[[principal]]\naccess_key = "{STRANGER[0]}"\nsecret_key = "{STRANGER[1]}"\n')
            file.write(f'arn = "arn:aws:iam::{OTHER_ACCOUNT}:user/stranger"\naccount = "{OTHER_ACCOUNT}"\n')
            file.write("administrator = true\n")
    role = f"role_arn = {ROLE}\nduration_seconds = 900\n"
    (work / "roles.config").write_text(
        f"{(cluster.directory / 'aws.config').read_text()}[profile role]\n{role}source_profile = default\n"
        f"[profile pod]\n{role}web_identity_token_file = {work / 'token'}\n"
    )


def create_role():
    def document(name, *statements):
        allowed = [{"Effect": "Allow"} | statement for statement in statements]
        (work / name).write_text(json.dumps({"Version": "2012-10-17", "Statement": allowed}))
        return str(work / name)

    condition = {"StringEquals": {f"{issuer.ISSUER.removeprefix('https://')}:sub": issuer.POD}}
    pod = {"Principal": {"Federated": issuer.PROVIDER}, "Action": "sts:AssumeRoleWithWebIdentity"}
    user = {"Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}
    trust = document("trust", user, pod | {"Condition": condition})
    cluster.run("identity", "role", "create", "orders", "--trust", trust, "--account", ACCOUNT)
    policy = document("policy", {"Action": "kms:Decrypt", "Resource": "*"})
    cluster.run("identity", "policy", "put", "orders", "use-keys", "--role", "--document", policy, "--account", ACCOUNT)


if __name__ == "__main__":
    alone("acceptance.agent")
    with Installed(str(Path(sys.argv[1]).absolute()), HOSTS) as cluster:
        work = Path(cluster.work.name)
        prepare()
        cluster.start(*HOSTS)
        create_role()
        admin = {region: cluster.kms(region) for region in HOSTS}
        # The replicas follow the role in the control log, so every Region knows the role when they are enabled.
        key, other, single = key_in(EU, AP), key_in(EU), create(admin[US])
        signer = key_in(EU, KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
        alias("app", us=key, eu=key)
        old_blob = admin[US].encrypt(KeyId=key, Plaintext=PLAIN)["CiphertextBlob"]
        sys.exit(run(f"the agent, {sys.argv[1]}"))
