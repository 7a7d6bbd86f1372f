"""The agent's rules, checks and credentials, with narrow permissions: `python -m acceptance.agent_checks MERIDIAN`."""

import base64
import json
import re
import signal
import subprocess
import sys
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from harness.agent import Agent, Proxy, clean_environment
from harness.alone import alone
from harness.checks import about, claim, equal, eventually, holds, run
from harness.cluster import COMMAND_SECONDS
from harness.company import HOSTS, IAM, Company, allow, credentials_of, document, key_policy, outcome
from harness.installed import OPERATIONS_PORT, Installed
from harness.regions import AP, EU, US, arn, create, replicate

PLAIN = b"a card number"
THROTTLED = (400, "ThrottlingException")


@contextmanager
def behind_agent(credentials, *options, **variables):
    """Yields an agent, a client of it, and a proxy before each Region. `variables` replace its credentials."""
    proxies = {region: Proxy(cluster, region) for region in HOSTS}
    variables = variables or {"AWS_ACCESS_KEY_ID": credentials[0], "AWS_SECRET_ACCESS_KEY": credentials[1]}
    with Agent(
        cluster, *(options or ["--patience=10s"]), *(proxy.option for proxy in proxies.values()), **variables
    ) as agent:
        yield agent, company.client(credentials, url=agent.url), proxies


def encrypt(kms, key, **context):
    return outcome(kms.encrypt, KeyId=key, Plaintext=PLAIN, EncryptionContext=context)


def profile(name, credentials):
    return f"[{name}]\naws_access_key_id = {credentials[0]}\naws_secret_access_key = {credentials[1]}\n"


@claim
def a_denial_elsewhere_replaces_neither_the_late_answer_of_home_nor_its_error():
    key = company.key(EU, AP)
    company.grant(key, "user/grantee", US)
    with behind_agent(grantee, "--patience=500ms") as (_, kms, proxies):
        proxies[US].delay = 1.5
        equal([encrypt(kms, key), encrypt(kms, key)], ["ok", "ok"])
        holds(proxies[EU].seen or proxies[AP].seen, "another Region was asked")

        proxies[US].delay = 0
        for fault, code in ((THROTTLED, "ThrottlingException"), ("lose", "ServiceUnavailableException")):
            proxies[US].fault = fault
            equal(encrypt(kms, key), code)


@claim
def what_home_has_refused_stays_there_until_it_allows_it_again():
    condition = {"StringEquals": {"kms:EncryptionContext:tenant": "closed"}}
    key = company.key(
        EU,
        alias="alias/tenants",
        Policy=key_policy(allow("kms:Encrypt", Effect="Deny", Principal="*", Condition=condition)),
    )
    with behind_agent(narrow) as (agent, kms, proxies):
        blob = kms.encrypt(KeyId="alias/tenants", Plaintext=PLAIN)["CiphertextBlob"]
        equal(encrypt(kms, key, tenant="closed"), "AccessDeniedException")
        equal(outcome(kms.decrypt, CiphertextBlob=blob, EncryptionContext={"a": "b"}), "InvalidCiphertextException")
        proxies[US].fault = THROTTLED
        equal([encrypt(kms, key, tenant=name) for name in ("closed", "new")], ["ThrottlingException", "ok"])
        equal(outcome(kms.decrypt, CiphertextBlob=blob), "ok")

        # Home throttles every call of the program, so only the agent's checks see these changes.
        for change, expected in (
            (company.admin[US].disable_key, (1, "ThrottlingException")),
            (company.admin[US].enable_key, (0, "ok")),
        ):
            change(KeyId=key)
            equal((agent.status()[0], outcome(kms.decrypt, CiphertextBlob=blob)), expected)


@claim
def a_key_that_home_refuses_under_an_alias_stays_there_under_every_name():
    new = company.key(EU, alias="alias/new")
    former = company.key(EU, alias="alias/moved")
    present = company.key(EU)
    with behind_agent(narrow) as (_, kms, proxies):
        equal(encrypt(kms, "alias/moved"), "ok")
        for key in (new, present):
            company.admin[US].disable_key(KeyId=key)
        company.admin[US].update_alias(AliasName="alias/moved", TargetKeyId=present)
        equal({encrypt(kms, "alias/new"), encrypt(kms, "alias/moved")}, {"DisabledException"})

        proxies[US].fault = THROTTLED
        equal([encrypt(kms, key) for key in (new, present, former)], ["ThrottlingException"] * 2 + ["ok"])


@claim
def a_new_alias_fails_over_only_to_a_key_that_home_holds():
    company.key(alias="alias/apart")
    company.admin[EU].create_alias(AliasName="alias/apart", TargetKeyId=create(company.admin[EU], MultiRegion=True))
    for credentials, reports_keys, expected in (
        (narrow, True, "ok"),
        (cluster.credentials(), False, "ok"),
        (narrow, False, "ThrottlingException"),
    ):
        with about(f"reports_keys={reports_keys}"), behind_agent(credentials) as (agent, kms, proxies):
            proxies[US].fault = THROTTLED
            for proxy in proxies.values():
                proxy.reports_keys = reports_keys
            equal([encrypt(kms, "alias/app"), encrypt(kms, "alias/apart")], [expected, "ThrottlingException"])
            equal("kms:DescribeKey" in str(agent.status()), expected != "ok")


@claim
def status_log_and_metric_name_each_use_that_would_stop():
    at_home, far, alone_key, other = (
        company.key(EU, AP),
        company.key(AP),
        company.key(),
        company.key(EU, alias="alias/other"),
    )
    single = create(company.admin[US])
    company.admin[EU].update_alias(AliasName="alias/other", TargetKeyId=app)
    for key, regions in (
        (app, HOSTS),
        (far, (US, AP)),
        (at_home, (US,)),
        (alone_key, (US,)),
        (single, (US,)),
        (other, (US, EU)),
    ):
        company.grant(key, "user/grantee", *regions)
    expected = {
        "alias/app": [EU, AP],
        far: [AP],
        at_home: f"{EU} refuses the call with AccessDeniedException.",
        alone_key: f"{alone_key} has no replica outside {US}.",
        single: f"{single} has no replica outside {US}. This is a single-Region key.",
        "alias/other": f"alias/other does not name the key's replica in {EU}.",
    }

    def denials():
        with urllib.request.urlopen(f"http://{HOSTS[EU]}:{OPERATIONS_PORT}/metrics") as page:
            return [line for line in page if b"AccessDenied" in line]

    with behind_agent(grantee) as (agent, kms, proxies):
        before = denials()
        equal(agent.status(), (1, []))
        equal({encrypt(kms, key) for key in expected}, {"ok"})
        eventually("four warnings", lambda: len(agent.lines("a caller's use of a key cannot fail over")) == 4)
        code, uses = agent.status()
        equal((code, {use["key"]: use["cause"] or use["regions"] for use in uses}), (1, expected))
        equal({use["caller"] for use in uses}, {"user/grantee"})
        equal([agent.metric("uses"), agent.metric("uses_without_failover")], [6, 4])

        with about("the checks"):
            equal(denials(), before, "what the alert on denials counts")
            records = json.loads(
                cluster.run(
                    "audit", "search", f"--region={EU}", f"--key={at_home}", "--operation=Encrypt", "--output=json"
                )
            )
            equal(
                {(it["additionalEventData"]["failoverCheck"], it["requestParameters"]["dryRun"]) for it in records},
                {(US, True)},
            )
        with about("a Region without the key gets no plaintext"):
            proxies[US].fault = THROTTLED
            equal([encrypt(kms, far), encrypt(kms, alone_key)], ["ok", "ThrottlingException"])
            equal([body for body in proxies[EU].bodies if base64.b64encode(PLAIN) in body], [])
            equal(
                len(
                    json.loads(
                        cluster.run("audit", "search", f"--region={AP}", f"--key={far}", "--failover", "--output=json")
                    )
                ),
                1,
            )

        company.grant(at_home, "user/grantee", EU)
        equal([use["regions"] for use in agent.status()[1] if use["key"] == at_home], [[EU]])


@claim
def the_header_of_a_check_hides_no_real_call():
    kms = company.client(narrow, EU)
    kms.meta.events.register(
        "before-sign", lambda request, **_: request.headers.add_header("x-meridian-failover-check", US)
    )
    request_id = kms.encrypt(KeyId=app, Plaintext=PLAIN)["ResponseMetadata"]["RequestId"]
    (record,) = json.loads(
        cluster.run("audit", "search", f"--region={EU}", f"--request-id={request_id}", "--output=json")
    )
    holds("failoverCheck" not in record["additionalEventData"], f"{record}")


@claim
def every_kind_of_call_is_checked_and_signed_for_the_host_of_its_endpoint():
    signed = {
        "KeyId": company.key(EU, KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY"),
        "SigningAlgorithm": "ECDSA_SHA_256",
        "Message": bytes(range(32)),
        "MessageType": "DIGEST",
    }
    mac = {
        "KeyId": company.key(EU, KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC"),
        "MacAlgorithm": "HMAC_SHA_256",
        "Message": PLAIN,
    }
    with behind_agent(cluster.credentials()) as (agent, kms, proxies):
        kms.verify(**signed, Signature=kms.sign(**signed)["Signature"])
        kms.verify_mac(**mac, Mac=kms.generate_mac(**mac)["Mac"])
        kms.get_public_key(KeyId=signed["KeyId"])
        kms.describe_key(KeyId="alias/app")
        kms.generate_random(NumberOfBytes=8)
        kms.generate_data_key_pair(KeyId=app, KeyPairSpec="ECC_NIST_P256")
        blob = kms.generate_data_key(KeyId="alias/app", KeySpec="AES_256")["CiphertextBlob"]
        kms.decrypt(CiphertextBlob=kms.re_encrypt(CiphertextBlob=blob, DestinationKeyId="alias/app")["CiphertextBlob"])
        kms.create_key()
        agent.client("cloudtrail").lookup_events(MaxResults=1)

        code, uses = agent.status()
        equal((code, len(uses)), (0, 11), f"{uses}")
        equal(proxies[US].hosts, {f"127.0.0.1:{proxies[US].server_port}"})
        equal(urllib.request.urlopen(urllib.request.Request(f"{agent.url}/readyz", method="HEAD")).status, 200)


@claim
def renewed_credentials_of_a_file_or_a_process_fail_over_at_once():
    def issue(credentials):
        return company.write(
            "issued", json.dumps({"Version": 1, "AccessKeyId": credentials[0], "SecretAccessKey": credentials[1]})
        )

    def save(credentials):
        company.write("credentials", profile("file", credentials), "utf-16")

    save(narrow)
    company.write("config", f"[profile process]\ncredential_process = cat '{issue(narrow)}'\n")
    files = {
        "HOME": cluster.work.name,
        "AWS_CONFIG_FILE": "${HOME}/config",
        "AWS_SHARED_CREDENTIALS_FILE": "~/credentials",
    }
    for name, renew in (("file", save), ("process", issue)):
        with about(name), behind_agent(narrow, AWS_DEFAULT_PROFILE=name, **files) as (agent, kms, proxies):
            proxies[US].fault = THROTTLED
            equal(encrypt(kms, app), "ok")
            renew(renewed := company.assume(worker))
            equal([encrypt(company.client(renewed, url=agent.url), app), encrypt(kms, app)], ["ok", "ok"])
            holds(renewed[1] not in agent.log_file.read_text(), "the log has no secret")


@claim
def a_session_from_before_a_restart_is_reported_at_its_first_call():
    with behind_agent(cluster.credentials()) as (agent, _, _):
        issued = credentials_of(agent.client("sts").assume_role(RoleArn=IAM + "role/worker", RoleSessionName="one"))
        equal([encrypt(company.client(issued, url=agent.url), app), agent.status()[0]], ["ok", 0])
    with behind_agent(cluster.credentials()) as (agent, _, _):
        equal([encrypt(company.client(issued, url=agent.url), app), agent.metric("uses_without_failover")], ["ok", 1])
        (warning,) = eventually("a warning", lambda: agent.lines("a caller's use of a key cannot fail over"))
        holds("before the agent started" in warning["cause"], f"{warning}")


@claim
def a_session_policy_or_a_trust_policy_that_names_home_is_found():
    at_home = {
        "Principal": {"AWS": IAM + "root"},
        "Action": "sts:AssumeRole",
        "Condition": {"StringEquals": {"aws:RequestedRegion": US}},
    }
    local = company.role("local", trust=at_home)
    with behind_agent(cluster.credentials()) as (agent, _, _):
        assume = agent.client("sts").assume_role
        assume(RoleArn=local, RoleSessionName="one")
        for terms in ({"Policy": document(allow(Resource=arn(US, "*")))}, {}):
            issued = credentials_of(assume(RoleArn=worker, RoleSessionName="checked", **terms))
            equal(encrypt(company.client(issued, url=agent.url), app), "ok")
        equal(
            {use["key"]: use["regions"] for use in agent.status()[1]},
            {"role/local": [], "role/worker": [EU, AP], app: []},
        )

    sessions = cluster.run(
        "audit", "search", f"--region={EU}", "--operation=AssumeRole", "--outcome=success", "--output=json"
    )
    equal(json.loads(sessions), [], "a check begins no session")


@claim
def a_ciphertext_that_home_denies_under_a_new_alias_stays_there_under_any_name():
    key = company.key(EU, alias="alias/revoked")
    company.grant(key, "user/grantee", EU)
    blob = company.admin[US].encrypt(KeyId=key, Plaintext=PLAIN)["CiphertextBlob"]
    with behind_agent(grantee) as (_, kms, proxies):
        equal(outcome(kms.decrypt, CiphertextBlob=blob, KeyId="alias/revoked"), "AccessDeniedException")
        proxies[US].fault = THROTTLED
        equal(outcome(kms.decrypt, CiphertextBlob=blob), "ThrottlingException")


@claim
def a_program_avoids_the_proxy_and_has_the_agent_until_it_ends():
    program = (
        "import boto3, signal, sys; kms = boto3.client('kms');"
        "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]);"
        "print(flush=True); signal.sigwait([signal.SIGTERM]);"
        "kms.encrypt(KeyId='alias/app', Plaintext=b'x'); sys.exit(7)"
    )
    proxy = Proxy(cluster, US)
    settings = clean_environment(AWS_CONFIG_FILE=str(cluster.directory / "aws.config"), no_proxy="internal.example")
    settings["http_proxy"] = f"http://127.0.0.1:{proxy.server_port}"
    command = [cluster.binary, "agent", "--", sys.executable, "-c", program]
    with subprocess.Popen(command, env=settings, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as agent:
        agent.stdout.readline()
        agent.terminate()
        equal((agent.wait(COMMAND_SECONDS), proxy.bodies), (7, []))


@claim
def a_region_without_the_alias_is_passed_over_although_it_denies_the_call():
    key = company.key(EU, AP, alias="alias/partial")
    company.admin[EU].delete_alias(AliasName="alias/partial")
    caller = company.user("one-key", allow("kms:Encrypt", Resource=arn("*", key)))
    equal(encrypt(company.client(caller, EU), "alias/partial"), "AccessDeniedException")

    withdrawn = key_policy(allow("kms:Encrypt", Effect="Deny", Principal="*"))
    for policy, expected, regions in ((key_policy(), "ok", [AP]), (withdrawn, "ThrottlingException", [])):
        company.admin[EU].put_key_policy(KeyId=key, Policy=policy)
        for is_alias_known in (True, False):
            with about(f"{expected}, {is_alias_known=}"), behind_agent(caller) as (agent, kms, proxies):
                if is_alias_known:
                    equal(encrypt(kms, "alias/partial"), "ok")
                proxies[US].fault = THROTTLED
                equal((encrypt(kms, "alias/partial"), bool(proxies[AP].seen)), (expected, bool(regions)))
                equal(agent.status()[1][0]["regions"], regions)


@claim
def a_new_agent_passes_over_a_region_without_the_key_although_it_denies_the_call():
    for replicas, expected in (((AP,), "ok"), ((EU, AP), "ThrottlingException")):
        key = company.key(*replicas)
        company.grant(key, "user/grantee", US, AP)
        with about(f"replicas in {replicas}"), behind_agent(grantee) as (_, kms, proxies):
            proxies[US].fault = THROTTLED
            equal(encrypt(kms, key), expected)


@claim
def a_new_agent_passes_over_a_region_whose_alias_names_its_own_disabled_key():
    company.key(AP, alias="alias/shadowed")
    company.admin[EU].create_alias(AliasName="alias/shadowed", TargetKeyId=(own := create(company.admin[EU])))
    company.admin[EU].disable_key(KeyId=own)
    with behind_agent(narrow) as (_, kms, proxies):
        proxies[US].fault = THROTTLED
        equal(encrypt(kms, "alias/shadowed"), "ok")


def has_plaintext(proxy):
    return any(base64.b64encode(PLAIN) in body for body in proxy.bodies)


@claim
def a_new_agent_sends_plaintext_only_to_a_region_that_holds_the_key():
    company.key(AP, alias="alias/resident")
    company.key(AP, alias="alias/overlaid")
    company.admin[EU].create_alias(AliasName="alias/overlaid", TargetKeyId=create(company.admin[EU]))
    mac_key = company.key(AP, KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC")
    signing_key = company.key(AP, alias="alias/signing", KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    company.admin[EU].create_alias(
        AliasName="alias/signing",
        TargetKeyId=create(company.admin[EU], KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY"),
    )

    to_tag = {"KeyId": arn(US, mac_key), "Message": PLAIN, "MacAlgorithm": "HMAC_SHA_256"}
    to_sign = {"KeyId": signing_key, "Message": PLAIN, "SigningAlgorithm": "ECDSA_SHA_256"}
    signature = company.admin[US].sign(**to_sign)["Signature"]
    caller = company.user("cryptographer", allow())
    for operation, arguments in (
        ("encrypt", {"KeyId": "alias/resident", "Plaintext": PLAIN}),
        ("encrypt", {"KeyId": "alias/overlaid", "Plaintext": PLAIN}),
        ("generate_mac", to_tag),
        ("verify_mac", to_tag | {"Mac": company.admin[US].generate_mac(**to_tag)["Mac"]}),
        ("sign", to_sign),
        ("verify", to_sign | {"KeyId": "alias/signing", "Signature": signature}),
    ):
        with about(f"{operation} with {arguments['KeyId']}"), behind_agent(caller) as (_, kms, proxies):
            proxies[US].fault = THROTTLED
            equal(outcome(getattr(kms, operation), **arguments), "ok")
            equal([has_plaintext(proxies[region]) for region in (EU, AP)], [False, True])


@claim
def the_alias_of_another_account_does_not_show_where_a_key_is():
    foreign = company.user("foreign", allow("*"), account="444455556666")
    own = {region: company.client(foreign, region) for region in (US, AP)}
    key = create(own[US], MultiRegion=True)
    replicate(own[US], own[AP], key)
    for kms in own.values():
        kms.create_alias(AliasName="alias/app", TargetKeyId=key)

    file = company.write("two-accounts", profile("default", narrow) + profile("foreign", foreign))
    options = ("--patience=10s", "--profile=default", "--profile=foreign")
    with behind_agent(narrow, *options, AWS_SHARED_CREDENTIALS_FILE=file) as (agent, kms, proxies):
        equal(encrypt(kms, "alias/app"), "ok")
        proxies[US].fault = THROTTLED
        equal(encrypt(company.client(foreign, url=agent.url), "alias/app"), "ok")
        equal([has_plaintext(proxies[region]) for region in (EU, AP)], [False, True])


@claim
def home_gets_no_dry_run_of_a_use_that_cannot_leave_it():
    single, unreplicated, granted_at_home = create(company.admin[US]), company.key(), company.key(EU, AP)
    for key in (single, unreplicated, granted_at_home):
        company.grant(key, "user/grantee", US)

    def dry_runs(proxy):
        return {json.loads(body)["KeyId"] for body in proxy.bodies if b"DryRun" in body}

    with behind_agent(grantee) as (agent, kms, proxies):
        for key in (single, unreplicated, granted_at_home):
            equal({encrypt(kms, key, order=str(number)) for number in range(3)}, {"ok"})
        eventually("three warnings", lambda: len(agent.lines("a caller's use of a key cannot fail over")) == 3)
        equal(dry_runs(proxies[US]), set())
        equal({use["caller"] for use in agent.status()[1]}, {"user/grantee"})
        equal([dry_runs(proxies[US]), dry_runs(proxies[EU])], [{granted_at_home}, {granted_at_home, unreplicated}])

        company.grant(granted_far := company.key(EU, AP), "user/grantee", US, AP)
        equal(encrypt(kms, granted_far), "ok")
        eventually("home checks a use that one Region serves", lambda: granted_far in dry_runs(proxies[US]))


def through_agent(*arguments, **variables):
    settings = clean_environment(AWS_CONFIG_FILE=str(cluster.directory / "aws.config")) | variables
    command = [cluster.binary, "agent", *arguments]
    return subprocess.run(
        command, env=settings, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS
    )


@claim
def kms_only_leaves_other_services_alone_and_their_calls_get_a_hint_without_it():
    def endpoints(**variables):
        printed = through_agent("--kms-only", "--", "env", **variables).stdout
        return dict(re.findall(r"^(AWS_ENDPOINT_URL\w*|AWS\w*_REGION)=(http://127.0.0.1|.*)", printed, re.MULTILINE))

    kms = {"AWS_ENDPOINT_URL_KMS": "http://127.0.0.1"}
    own = {"AWS_ENDPOINT_URL": "own", "AWS_ENDPOINT_URL_STS": "own", "AWS_REGION": EU}
    equal(endpoints(), kms)
    equal(endpoints(AWS_ROLE_ARN=worker), kms | {"AWS_ENDPOINT_URL_STS": "http://127.0.0.1"})
    equal(endpoints(AWS_ROLE_ARN=worker, **own), kms | own)
    warning = through_agent("--kms-only", "--", "true", AWS_USE_FIPS_ENDPOINT="true").stderr
    holds("without AWS_USE_FIPS_ENDPOINT" in warning, warning)

    program = "import boto3; boto3.client('s3').put_object(Bucket='orders', Key='one', Body=b'x')"
    done = through_agent("--", sys.executable, "-c", program)
    holds(done.returncode == 1 and "--kms-only" in done.stderr and '"s3"' in done.stderr, done.stderr)


@claim
def a_program_inherits_none_of_the_agents_limits():
    lower = "ulimit -Sn 512; ulimit -Sl 64; ulimit -Sc $(ulimit -Hc)"
    show = "sh -c 'cat /proc/self/limits; grep -i thp_ /proc/self/status'"
    settings = clean_environment(AWS_CONFIG_FILE=str(cluster.directory / "aws.config"))
    direct, behind = (
        subprocess.run(
            ["sh", "-c", f"{lower}; {wrapper} {show}", cluster.binary],
            env=settings,
            capture_output=True,
            check=True,
            timeout=COMMAND_SECONDS,
        )
        for wrapper in ("", '"$0" agent --')
    )
    equal(behind.stdout, direct.stdout)

    # An agent that answers has set its own limits.
    own = through_agent("--", "sh", "-c", '"$0" agent status; cat /proc/$PPID/limits', cluster.binary).stdout
    holds(re.search(r"core file size +0 +0 ", own), own)


@claim
def the_aws_cli_fails_over_with_the_session_of_an_earlier_run():
    config = profile("profile base", cluster.credentials())
    config += f"[profile job]\nrole_arn = {worker}\nsource_profile = base\n"
    variables = {"HOME": cluster.work.name, "AWS_CONFIG_FILE": company.write("cli.config", config)}
    proxies = [Proxy(cluster, region) for region in (US, EU)]
    options = ["--kms-only", "--profile=job", "--patience=10s", *(proxy.option for proxy in proxies)]
    command = [sys.executable, "-m", "awscli", "kms", "encrypt", "--key-id", app, "--plaintext", "x"]

    for fault in (None, THROTTLED):
        proxies[0].fault = fault
        done = through_agent(*options, "--", *command, **variables)
        equal(done.returncode, 0, done.stderr)
    equal([proxy.seen for proxy in proxies], [["", "Encrypt", "Encrypt"], ["Encrypt"]], "one session, two calls")


@claim
def an_alias_that_has_moved_in_every_region_fails_over():
    moved = company.key(EU, AP)
    with Agent(cluster, "--patience=10s") as agent:
        equal([encrypt(agent.client(), "alias/app"), agent.status()[0]], ["ok", 0])
        for kms in company.admin.values():
            kms.update_alias(AliasName="alias/app", TargetKeyId=moved)
        cluster.stop(US, signal.SIGKILL)
        holds(agent.client().encrypt(KeyId="alias/app", Plaintext=PLAIN)["KeyId"].endswith(moved), "the new key")


if __name__ == "__main__":
    alone("acceptance.agent_checks")
    with Installed(str(Path(sys.argv[1]).absolute()), HOSTS) as cluster:
        cluster.start(*HOSTS)
        company = Company(cluster)
        worker = company.role("worker", allow("kms:Encrypt"))
        grantee, narrow = company.user("grantee"), company.user("narrow", allow(["kms:Encrypt", "kms:Decrypt"]))
        app = company.key(EU, AP, alias="alias/app")
        sys.exit(run(f"the agent's checks, {sys.argv[1]}"))
