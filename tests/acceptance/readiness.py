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
from harness.agent import clean_environment, frozen
from harness.alone import alone
from harness.checks import claim, equal, eventually, holds, run
from harness.cluster import COMMAND_SECONDS, Cluster, die_with_parent
from harness.company import HOSTS, IAM, Company, allow, credentials_of, document, key_policy, outcome
from harness.importing import import_material
from harness.installed import Installed
from harness.page import blocks
from harness.regions import ACCOUNT, AP, EU, US, arn, create, replicate

PAGE = Path(__file__).resolve().parents[2] / "docs" / "readiness.md"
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
        (done.returncode, done.stdout.startswith("11 of 13 uses would stop, and for 1 that is unknown.")),
        (1, True),
        done.stdout,
    )
    holds(CAUSES["user/grantee"] in done.stdout, done.stdout)


@claim
def the_plan_of_a_failover_names_the_applications():
    # The plan gives the forecast only a moment, so a busy machine may get a plan without one.
    eventually(
        "a plan with the forecast",
        lambda: "11 of 13 uses would stop" in cluster.run("promote", f"--from={US}", "--plan"),
    )


@claim
def a_reader_narrows_the_forecast_and_lists_what_is_meant_to_stop():
    cluster.run("operator", "create", "nightly", "--rights=read", f"--out={work / 'nightly'}")
    reader = ["--cluster", str(work / "nightly" / "cluster.toml")]
    equal(forecast("--principal=plain", *reader)[0], 0)
    equal(set(by_caller("--key=alias/cards")), {"role/reports"})
    holds("has no replica in" in by_caller(f"--to={AP}")["role/disabled"]["cause"], "only that Region counts")

    (example,) = blocks(PAGE, "toml")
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
        found = by_caller()
    equal(
        [found[caller]["verdict"] for caller in ("role/plain", "user/grantee", "role/reports")],
        ["continues", "unknown", "stops"],
    )


@claim
def the_printed_commands_repair_the_applications():
    found = by_caller()
    settings = clean_environment(AWS_CONFIG_FILE=str(cluster.directory / "aws.config"))
    for caller in REPAIRED_BY_COMMAND:
        words = shlex.split(found[caller]["repair"].partition("meridian ")[2])
        subprocess.run(
            [cluster.binary, *words, "--yes"], env=settings, check=True, capture_output=True, timeout=COMMAND_SECONDS
        )

    found = by_caller()
    equal({(found[caller]["verdict"], calls[caller](EU)) for caller in REPAIRED_BY_COMMAND}, {("continues", "ok")})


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
    # The administrator has begun the sessions, and only a live home can compare its secret in the differing files.
    doubt = f"The credentials in principals.toml in {EU} may differ from those in {US}."
    for caller, use in before.items():
        equal(after[caller]["cause"], use["cause"] or (doubt if caller.startswith("role/") else None), caller)
    moved = cluster.run("promote", f"--from={US}", "--yes")
    holds("Applications" in moved and "has moved" in moved, moved)


@claim
def a_drill_shows_a_denied_application_beside_its_forecast():
    with Cluster(cluster.binary, "--demo") as demo:
        search = ["audit", "search", f"--region={US}", "--principal=Billing", "--output=json"]
        eventually("the application has called", lambda: json.loads(demo.run(*search)))
        demo.run(
            "drill",
            "region-loss",
            "--key=alias/orders",
            f"--from={US}",
            f"--to={EU}",
            "--hold=6s",
            f"--report={work / 'drill'}",
        )

    impact = json.loads((work / "drill" / "drill.json").read_text())["impact"]
    (billing,) = [use for use in impact["applications"]["uses"] if use["forecast"]["caller"] == "role/Billing"]
    equal(
        [billing["forecast"]["verdict"], billing["observed"]], ["stops", f"{EU} refused it with AccessDeniedException."]
    )
    holds("Billing" in str(impact["principals"]), "a denied call is no failover")
    holds("Every promise was kept" not in (work / "drill" / "drill.html").read_text(), "the page's headline")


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
