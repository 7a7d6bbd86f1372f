"""`meridian readiness` names each cause, on a cluster from `meridian init`.

Usage: `python -m acceptance.readiness MERIDIAN`.
"""

import json
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from harness import issuer
from harness.agent import Agent, clean_environment, frozen
from harness.alone import alone
from harness.checks import claim, equal, eventually, holds, run
from harness.cluster import COMMAND_SECONDS, Cluster, die_with_parent
from harness.company import HOSTS, IAM, Company, allow, credentials_of, document, key_policy, outcome
from harness.importing import import_material
from harness.installed import Installed
from harness.page import blocks
from harness.regions import ACCOUNT, AP, EU, US, arn, create, replicate

PAGE = Path(__file__).resolve().parents[2] / "docs" / "replicas.md"
LOCAL = ("local", "a-secret-of-one-region-only")
# Each application's caller, with a part of its cause.
CAUSES = {
    "user/grantee": f"Its grant exists only in {US}.",
    "user/named": f"The key policy in {EU} does not allow it.",
    "user/tagged": "tests the key's tags or aliases",
    "role/alias": "alias/home does not name the key's replica",
    "role/lonely": f"has no replica outside {US}.",
    "role/reports": "This is a single-Region key.",
    "role/disabled": f"The key's state in {EU} is Disabled.",
    "role/imported": "is PendingImport.",
    "role/narrowed": f"A policy allows it in {US}, but not in {EU}.",
    "role/pod": "would not renew",
    "user/local": "does not know this principal",
    "user/referred": "unknown: aws:referer",
}
REPAIRED_BY_COMMAND = list(CAUSES)[:5]
calls = {}


def forecast(*options):
    done = company.command("readiness", "--output=json", *options)
    holds(done.stdout, done.stderr)
    return done.returncode, json.loads(done.stdout)


def by_caller(*options):
    return {use["caller"]: use for use in forecast(f"--without={US}", *options)[1]["uses"]}


def repair(use):
    settings = clean_environment(AWS_CONFIG_FILE=str(cluster.directory / "aws.config"))
    words = [cluster.binary, *shlex.split(use["repair"].partition("meridian ")[2]), "--yes"]
    subprocess.run(words, env=settings, check=True, capture_output=True, timeout=COMMAND_SECONDS)


def uses(caller, credentials, key):
    calls[caller] = lambda region: outcome(company.client(credentials, region).encrypt, KeyId=key, Plaintext=b"x")
    eventually(f"{caller} works", lambda: calls[caller](US) == "ok")


def role_uses(name, key, **terms):
    uses(f"role/{name}", company.assume(company.role(name, allow("kms:Encrypt")), **terms), key)


@claim
def a_cluster_without_calls_is_not_ready():
    code, found = forecast()
    equal((code, found["uses"]), (1, []))


@claim
def each_difference_has_its_cause():
    grantee, named = company.user("grantee"), company.user("named")
    statement = allow("kms:Encrypt", Principal={"AWS": IAM + "user/named"})
    key = company.key(EU, AP, Policy=key_policy(statement), Tags=[{"TagKey": "team", "TagValue": "a"}])
    company.grant(key, "user/grantee", US)
    us.create_alias(AliasName="alias/home", TargetKeyId=key)
    eu.create_alias(AliasName="alias/home", TargetKeyId=create(eu))
    us.create_alias(AliasName="alias/cards", TargetKeyId=create(us))
    eu.disable_key(KeyId=(disabled := company.key(EU)))
    import_material(us, imported := company.key(Origin="EXTERNAL"), "SYMMETRIC_DEFAULT", bytes(32))
    replicate(us, eu, imported, "PendingImport")

    uses("user/grantee", grantee, key)
    uses("user/named", named, key)
    uses("user/local", LOCAL, key)
    uses("user/tagged", company.user("tagged", allow(Condition={"StringEquals": {"aws:ResourceTag/team": "a"}})), key)
    uses("user/referred", company.user("referred", allow(Condition={"StringNotEquals": {"aws:Referer": "x"}})), key)
    for name, used in {
        "plain": key,
        "alias": "alias/home",
        "lonely": company.key(),
        "reports": "alias/cards",
        "disabled": disabled,
        "imported": imported,
    }.items():
        role_uses(name, used)
    role_uses("narrowed", key, region=AP, Policy=document(allow(Resource=arn(US, key))))

    condition = {"StringEquals": {f"{issuer.ISSUER.removeprefix('https://')}:sub": issuer.POD}}
    pod = company.role(
        "pod",
        allow(),
        trust={
            "Principal": {"Federated": issuer.PROVIDER},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": condition,
        },
    )
    terms = {"RoleArn": pod, "RoleSessionName": "pod", "WebIdentityToken": issuer.token()}
    uses("role/pod", credentials_of(company.client(LOCAL, US, "sts").assume_role_with_web_identity(**terms)), key)
    company.user("last")

    found = by_caller()
    verdicts = dict.fromkeys(CAUSES, "stops") | {"role/plain": "continues", "user/referred": "unknown"}
    equal({caller: use["verdict"] for caller, use in found.items()}, verdicts)
    equal(
        {caller: found[caller]["cause"] for caller, words in CAUSES.items() if words not in found[caller]["cause"]}, {}
    )
    equal((found["role/plain"]["principal"], found["role/plain"]["calls"]), (IAM + "role/plain", 1))

    done = company.command("readiness", f"--without={US}")
    equal(
        (done.returncode, done.stdout.startswith("11 of 13 uses of keys would stop, and for 1 that is unknown.")),
        (1, True),
        done.stdout,
    )
    holds(CAUSES["user/grantee"] in done.stdout, done.stdout)


@claim
def the_plan_of_a_failover_names_the_applications():
    # The plan gives the forecast only a moment, so a busy machine may get a plan without one.
    eventually(
        "a plan with the forecast",
        lambda: "11 of 13 uses of keys would stop" in cluster.run("promote", f"--from={US}", "--plan"),
    )


@claim
def a_reader_narrows_the_forecast_and_lists_what_is_meant_to_stop():
    cluster.run("operator", "create", "nightly", "--rights=read", f"--out={work / 'nightly'}")
    reader = ["--cluster", str(work / "nightly" / "cluster.toml")]
    equal(forecast("--principal=plain", *reader)[0], 0)
    equal(set(by_caller("--key=alias/cards")), {"role/reports"})
    holds("has no replica in" in by_caller(f"--to={AP}")["role/disabled"]["cause"], "only that Region counts")

    (example,) = [block for block in blocks(PAGE, "toml") if "[[use]]" in block]
    expected = company.write("stops.toml", example.replace("\n", "\r\n"), "utf-16")
    equal([forecast(f"--expected={expected}", f"--principal={name}")[0] for name in ("reports", "grantee")], [0, 1])
    equal(company.command("readiness", f"--expected={company.write('all.toml', '[[use]]')}").returncode, 64)


@claim
def it_says_who_was_never_seen_elsewhere():
    equal(by_caller()["role/plain"]["is_seen_elsewhere"], False)
    equal(calls["role/plain"](EU), "ok")
    equal(by_caller()["role/plain"]["is_seen_elsewhere"], True)


@claim
def a_call_that_home_now_denies_is_no_use_but_is_named_if_others_allow_it():
    role_uses("former", key := company.key(EU))
    us.disable_key(KeyId=key)
    found = forecast("--principal=former")[1]
    equal((found["uses"], [(it["key"], it["regions"]) for it in found["allowed_elsewhere"]]), ([], [(key, [EU])]))

    eu.disable_key(KeyId=key)
    table = company.command("readiness", "--principal=former").stdout
    holds("refused in the local Region today" in table, table)
    holds(f"The key's state in {US} is Disabled." in table, table)
    equal(forecast("--principal=former")[1]["allowed_elsewhere"], [])


@claim
def a_deleted_user_is_named_and_none_of_its_calls_counts():
    uses("user/left", credentials := company.user("left", allow()), company.key(EU))
    company.client(credentials).list_aliases()
    equal({use["operation"] for use in forecast("--principal=left")[1]["uses"]}, {"Encrypt", "ListAliases"})

    cluster.run("identity", "user", "delete", "left", "--yes")
    company.user("successor")
    found = forecast("--principal=left")[1]
    equal((found["uses"], [it["operation"] for it in found["refused_at_home"]]), ([], ["Encrypt"]))


@claim
def no_command_returns_a_revoked_grant():
    key, credentials = company.key(EU), company.user("revoked")
    company.grant(key, "user/revoked", US)
    uses("user/revoked", credentials, key)
    repair(by_caller("--principal=revoked")["user/revoked"])

    eu.revoke_grant(KeyId=key, GrantId=eu.list_grants(KeyId=key)["Grants"][0]["GrantId"])
    advice = by_caller("--principal=revoked")["user/revoked"]["repair"]
    holds("revoked on purpose" in advice and "meridian" not in advice, advice)


@claim
def no_command_gives_a_bystander_access():
    key, credentials = company.key(EU), company.user("worker")
    company.user("bystander")
    for caller in ("user/worker", "user/bystander"):
        company.grant(key, caller, US)
    uses("user/worker", credentials, key)

    advice = by_caller("--principal=worker")["user/worker"]["repair"]
    holds("also give access to user/bystander" in advice and "meridian" not in advice, advice)


@claim
def two_commands_for_one_key_take_no_access_together():
    by_tag = {"StringEquals": {"aws:ResourceTag/team": "eu"}}
    european = company.user("european", allow(Condition=by_tag))
    by_policy, tagged = company.user("by-policy"), {"StringEquals": {"aws:ResourceTag/team": "us"}}
    by_other_tag = company.user("by-tag", allow(Condition=tagged))
    key = company.key(EU)
    for kms, team, user in ((us, "us", "by-policy"), (eu, "eu", "european")):
        kms.put_key_policy(KeyId=key, Policy=key_policy(allow("kms:Encrypt", Principal={"AWS": f"{IAM}user/{user}"})))
        kms.tag_resource(KeyId=key, Tags=[{"TagKey": "team", "TagValue": team}])
    uses("user/by-policy", by_policy, key)
    uses("user/by-tag", by_other_tag, key)

    found = by_caller(f"--key={key}")
    equal(set(found), {"user/by-policy", "user/by-tag"})
    for use in found.values():
        if "meridian " in use["repair"]:
            repair(use)
    equal(outcome(company.client(european, EU).encrypt, KeyId=key, Plaintext=b"x"), "ok")


@claim
def a_stale_copy_of_its_grant_does_not_hide_a_job():
    key, credentials = company.key(EU), company.user("nightly")
    for is_copied in (False, True):
        grant = us.create_grant(KeyId=key, GranteePrincipal=IAM + "user/nightly", Operations=["Encrypt"])
        uses("user/nightly", credentials, key)
        if is_copied:
            repair(by_caller("--principal=nightly")["user/nightly"])
        us.revoke_grant(KeyId=key, GrantId=grant["GrantId"])
    equal(by_caller("--principal=nightly")["user/nightly"]["verdict"], "stops")


@claim
def one_relayed_call_shows_that_a_caller_is_behind_the_agent():
    key, (access_key, secret) = company.key(EU, AP), company.user("short")
    company.grant(key, "user/short", US)
    with Agent(cluster, AWS_ACCESS_KEY_ID=access_key, AWS_SECRET_ACCESS_KEY=secret) as agent:
        agent.client(credentials=(access_key, secret)).encrypt(KeyId=key, Plaintext=b"x")

    # The agent has never checked home, because no other Region served the use.
    company.grant(key, "user/short", AP)
    use = by_caller("--principal=short")["user/short"]
    equal((use["is_behind_agent"], use["verdict"]), (True, "stops"))


@claim
def an_expected_name_of_two_accounts_excuses_neither():
    for account in (ACCOUNT, "444455556666"):
        kms = company.client(company.user("twin", allow(), account=account))
        kms.create_alias(AliasName="alias/twin", TargetKeyId=create(kms))
        kms.encrypt(KeyId="alias/twin", Plaintext=b"x")

    def expected(entry):
        file = company.write("twin.toml", f"[[use]]\n{entry}")
        found = forecast(f"--without={US}", "--principal=twin", f"--expected={file}")[1]["uses"]
        return {use["principal"] for use in found if use["is_expected"]}

    equal([expected('key = "alias/twin"'), expected('principal = "twin"')], [set(), set()])
    equal(expected(f'principal = "{IAM}user/twin"'), {IAM + "user/twin"})


@claim
def a_chain_of_roles_stops_with_its_first_link():
    credentials = LOCAL
    for name, action in (("first", "sts:AssumeRole"), ("second", "kms:Encrypt")):
        role = company.role(name, allow(action))
        credentials = credentials_of(
            company.client(credentials, US, "sts").assume_role(RoleArn=role, RoleSessionName="one")
        )
    uses("role/second", credentials, company.key(EU))
    equal(by_caller()["role/second"]["cause"], f"It works until its session ends, which {EU} would not renew.")


@claim
def one_tenant_among_many_objects_is_found():
    key, credentials = company.key(EU), company.user("tenants")
    company.grant(key, "user/tenants", US)
    company.grant(key, "user/tenants", EU, Constraints={"EncryptionContextSubset": {"tenant": "a"}})
    kms = company.client(credentials)
    # These records fill more than one batch, so the last ones are compared by their tested values only.
    for number in range(500):
        context = {"Tenant": "b" if number == 490 else "a"} | {f"object{part}": f"{number:08000}" for part in range(4)}
        kms.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext=context)
    use = by_caller()["user/tenants"]
    equal([use["verdict"], use["calls"], use["stopped_calls"]], ["stops", 500, 1])


@claim
def a_silent_region_makes_unknown_only_what_it_could_change():
    with frozen(cluster, EU):
        found, without_it = by_caller(), by_caller(f"--to={AP}")
    equal(
        [found[caller]["verdict"] for caller in ("role/plain", "user/grantee", "role/reports")],
        ["unknown", "stops", "stops"],
    )
    equal(without_it["role/plain"]["verdict"], "continues")


@claim
def the_printed_commands_repair_the_applications():
    found = by_caller()
    for caller in REPAIRED_BY_COMMAND:
        repair(found[caller])

    found = by_caller()
    for caller in REPAIRED_BY_COMMAND:
        # In eu-west-1 the alias belongs to another key, which keeps it.
        region, verdict = (AP, "stops") if caller == "role/alias" else (EU, "continues")
        equal((found[caller]["verdict"], calls[caller](region)), (verdict, "ok"), caller)
    equal(by_caller(f"--to={AP}")["role/alias"]["verdict"], "continues")
    holds(calls["role/alias"](EU) == "ok" and found["role/alias"]["regions"][0]["verdict"] == "stops", "no repoint")


@claim
def a_mirror_has_the_calls_of_a_dead_region_and_a_failover_needs_none():
    mirror = work / "mirror"
    command = [cluster.binary, "audit", "mirror", f"--to={mirror}", f"--cluster={cluster.file}"]
    last = us.list_keys()["ResponseMetadata"]["RequestId"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, preexec_fn=die_with_parent) as process:
        try:
            eventually(
                "the mirror is current",
                lambda: any(last.encode() in file.read_bytes() for file in mirror.rglob("*.jsonl")),
            )
        finally:
            process.terminate()
    before = by_caller()
    cluster.stop(US, signal.SIGKILL)

    equal(forecast(f"--without={US}")[0], 69)
    after = by_caller(f"--mirror={mirror}")
    # Only a live home can say that the job's grant has ended.
    equal([before.pop("user/nightly")["verdict"], after["user/nightly"]["verdict"]], ["stops", "unknown"])
    # The administrator has begun the sessions, and only a live home can compare its secret in the differing files.
    for caller, use in before.items():
        region = AP if caller == "role/alias" else EU
        doubt = f"The credentials in principals.toml in {region} may differ from those in {US}."
        equal(after[caller]["cause"], use["cause"] or (doubt if caller.startswith("role/") else None), caller)
    holds(not any("meridian " in (use["repair"] or "") for use in after.values()), "no command needs the dead Region")

    moved = cluster.run("promote", f"--from={US}", "--yes")
    holds("Applications" in moved and "has moved" in moved, moved)


@claim
def a_drill_shows_a_denied_application_beside_its_forecast():
    with Cluster(cluster.binary, "--demo") as demo:
        search = ["audit", "search", f"--region={US}", "--principal=Billing", "--output=json"]
        eventually("the application has called", lambda: json.loads(demo.run(*search)))
        demo.run(
            "drill", "region-loss", "--key=alias/orders", f"--from={US}", f"--to={EU}", f"--report={work / 'drill'}"
        )

    rows = json.loads((work / "drill" / "drill.json").read_text())["impact"]["applications"]["rows"]
    outcomes = {row["name"]: row["outcome"] for row in rows}
    equal(outcomes, {"role/Billing": "stopped", "role/Previews": "stopped", "role/Shop": "recovered"}, str(rows))
    (billing,) = [row for row in rows if row["name"] == "role/Billing"]
    equal(
        [billing["forecast"], billing["detail"]],
        [f"Its grant exists only in {US}.", f"{EU} refused GenerateDataKey with alias/orders: AccessDeniedException."],
    )
    holds(
        '"verdict broken">2 applications stopped' in (work / "drill" / "drill.html").read_text(), "the page's headline"
    )


def prepare():
    """Gives us-east-1 an issuer and a principal that the other Regions lack."""
    (work / "keys.json").write_text(issuer.key_set())
    with open(cluster.directory / US / "node.toml", "a") as file:
        file.write(f'\n[[sts.oidc_issuers]]\nurl = "{issuer.ISSUER}"\nkeys = "{work / "keys.json"}"\n')
    with open(cluster.directory / US / "principals.toml", "a") as file:
        file.write(f'[[principal]]\naccess_key = "{LOCAL[0]}"\nsecret_key = "{LOCAL[1]}"\n')
        file.write(f'arn = "{IAM}user/local"\naccount = "{ACCOUNT}"\nadministrator = true\n')


if __name__ == "__main__":
    alone("acceptance.readiness")
    with Installed(str(Path(sys.argv[1]).absolute()), HOSTS) as cluster:
        work = Path(cluster.work.name)
        prepare()
        cluster.start(*HOSTS)
        company = Company(cluster)
        us, eu = company.admin[US], company.admin[EU]
        sys.exit(run(f"readiness, {sys.argv[1]}"))
