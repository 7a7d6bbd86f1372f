"""A company with two accounts compares `meridian readiness` with a real outage, repairs, and passes the check.

Usage: `python -m acceptance.readiness_company MERIDIAN [SEED]`.

Every application runs behind an agent of its own. The seed draws each one's account, its kind of credentials, and the
Regions in which its key's properties are missing.
"""

import copy
import json
import random
import re
import shlex
import signal
import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from botocore.exceptions import ClientError

from harness import issuer
from harness.agent import Agent, clean_environment
from harness.alone import alone
from harness.checks import claim, equal, eventually, holds, run
from harness.cluster import COMMAND_SECONDS
from harness.company import HOSTS, Company, allow, credentials_of, document
from harness.installed import API_PORT, Installed
from harness.regions import ACCOUNT, AP, EU, US, create, replicate

ACCOUNTS = (ACCOUNT, "444455556666")
USE = ["kms:Encrypt", "kms:Decrypt"]
ASSUME = ["sts:AssumeRole", "sts:TagSession"]
PROVIDER = issuer.ISSUER.removeprefix("https://")
REPAIRED_BY_COMMAND = {"billing", "mailer", "ledger", "catalogue", "archive", "monthly"}
REPAIRED_BY_HAND = {"search-us", "pinned"}
MEANT_TO_STOP = {"cards", "notes-us", "browser", "job"}
EXPECTED = """
use = [
  { principal = "cards", key = "alias/cards" },
  { principal = "notes-us", home = "us-east-1" },
  { principal = "browser", operation = "ListAliases" },
  { principal = "job" },
]
"""
applications = {}


class Application:
    """A principal that encrypts by an alias and decrypts without a key name."""

    def __init__(self, name, *statements, account=None, kind=None, home=US, alias=None, trusted_in=None):
        self.name, self.home, self.alias = name, home, alias or f"alias/{name}"
        self.account = account or dice.choice(ACCOUNTS)
        self.kind = kind or dice.choice(["user", "role", "pod"])
        self.owner = owners[self.account]
        self.arn = f"arn:aws:iam::{self.account}:{'user' if self.kind == 'user' else 'role'}/{name}"
        # After home, the agent asks a Region that lacks something.
        self.lacking = dice.choice([[EU], [AP], [EU, AP]])
        self.context = {}

        self.credentials = starters[self.account]
        if self.kind == "user":
            self.credentials = company.user(name, *statements, account=self.account)
        else:
            trust = self.trust_of_pod(trusted_in or list(HOSTS)) if self.kind == "pod" else None
            company.role(name, *statements, trust=trust, account=self.account)
        applications[name] = self

    def trust_of_pod(self, regions):
        return {
            "Principal": {"Federated": f"arn:aws:iam::{self.account}:oidc-provider/{PROVIDER}"},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringEquals": {f"{PROVIDER}:sub": issuer.POD, "aws:RequestedRegion": regions}},
        }

    def create_key(self, regions=HOSTS, aliased=None):
        home = self.owner[self.home]
        self.key = create(home, MultiRegion=True)
        for region in set(regions) - {self.home}:
            replicate(home, self.owner[region], self.key)
        for region in aliased or regions:
            self.owner[region].create_alias(AliasName=self.alias, TargetKeyId=self.key)
        return self

    def complete_regions(self):
        return [self.owner[region] for region in HOSTS if region not in self.lacking]

    def grant(self, kms):
        return kms.create_grant(KeyId=self.key, GranteePrincipal=self.arn, Operations=["Encrypt", "Decrypt"])["GrantId"]

    def start(self):
        order = sorted(HOSTS, key=lambda region: (region != self.home, region not in self.lacking))
        endpoints = [f"--endpoint={region}=https://{HOSTS[region]}:{API_PORT}" for region in order]
        secret = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), self.credentials, strict=True))
        self.agent = stack.enter_context(Agent(cluster, f"--ca={cluster.authority}", *endpoints, **secret))

    def client(self, credentials, service="kms"):
        return company.client(credentials, self.home, service, self.agent.url)

    def session(self):
        if self.kind == "user":
            return self.credentials
        sts = self.client(self.credentials, "sts")
        if self.kind == "role":
            return credentials_of(sts.assume_role(RoleArn=self.arn, RoleSessionName="one"))
        token = issuer.token()
        return credentials_of(
            sts.assume_role_with_web_identity(RoleArn=self.arn, RoleSessionName="one", WebIdentityToken=token)
        )

    def work(self):
        kms = self.client(self.session())
        blob = kms.encrypt(KeyId=self.alias, Plaintext=b"x", EncryptionContext=self.context)["CiphertextBlob"]
        holds(kms.decrypt(CiphertextBlob=blob, EncryptionContext=self.context)["KeyId"].endswith(self.key), self.name)

    def works(self):
        try:
            self.work()
        except ClientError:
            return False
        return True


class Browser(Application):
    """Looks its alias up first."""

    def work(self):
        self.client(self.session()).list_aliases()
        super().work()


class Job(Application):
    """Gets a grant from its scheduler for each run."""

    def work(self):
        scheduler = company.client(self.scheduler)
        if US not in cluster.nodes:
            return super().work()
        grant_id = self.grant(scheduler)
        super().work()
        return scheduler.revoke_grant(KeyId=self.key, GrantId=grant_id)


class Tenant(Application):
    """Inherits one tag from the session of its service, and gets another."""

    def session(self):
        credentials = self.credentials
        for role, tag in ((self.service, "stage"), (self.arn, "tenant")):
            terms = {"Tags": [{"Key": tag, "Value": self.context[tag]}], "TransitiveTagKeys": [tag]}
            sts = self.client(credentials, "sts")
            credentials = credentials_of(sts.assume_role(RoleArn=role, RoleSessionName="one", **terms))
        return credentials


def key_policy(*allowed):
    root = allow(Principal={"AWS": f"arn:aws:iam::{allowed[0].account}:root"})
    return document(root, *(allow(USE, Principal={"AWS": application.arn}) for application in allowed))


def build_with_drift():
    """Builds the applications whose keys lack what a command can copy."""
    billing = Application("billing").create_key()
    for kms in billing.complete_regions():
        billing.grant(kms)
    other_account = owners[next(account for account in ACCOUNTS if account != billing.account)][US]
    other_account.create_alias(AliasName=billing.alias, TargetKeyId=create(other_account))

    Application("mailer", allow(USE)).create_key(aliased=[US])
    ledger = Application("ledger").create_key()
    for kms in ledger.complete_regions():
        kms.put_key_policy(KeyId=ledger.key, Policy=key_policy(ledger))
    catalogue = Application("catalogue", allow(USE, Condition={"StringEquals": {"aws:ResourceTag/team": "shop"}}))
    for kms in catalogue.create_key().complete_regions():
        kms.tag_resource(KeyId=catalogue.key, Tags=[{"TagKey": "team", "TagValue": "shop"}])

    archive = Application("archive", allow(USE)).create_key([US])
    rule = f'[[rule]]\nname = "two"\nkeys = ["{archive.key}"]\nallow = ["{US}", "{AP}"]\n'
    cluster.run("residency", "put", company.write("rules.toml", rule), "--yes")
    monthly = Application("monthly", kind="user").create_key()
    monthly.grant(monthly.owner[US])


def build_with_regional_designs():
    """Builds the applications that no copy repairs."""
    american = Application("search-us", alias="alias/search").create_key([US, EU])
    european = Application("search-eu", account=american.account, home=EU, alias=american.alias)
    european.key = american.key
    for application in (american, european):
        application.owner[application.home].put_key_policy(KeyId=american.key, Policy=key_policy(application))

    notes = Application("notes-us", allow(USE), alias="alias/notes").create_key([US, EU], aliased=[US])
    Application("notes-eu", allow(USE), account=notes.account, home=EU, alias=notes.alias).create_key([EU, AP])
    Application("pinned", allow(USE), kind="pod", trusted_in=[US]).create_key()
    Browser("browser", allow([*USE, "kms:ListAliases"])).create_key()

    cards = Application("cards", allow(USE))
    cards.key = create(cards.owner[US])
    cards.owner[US].create_alias(AliasName=cards.alias, TargetKeyId=cards.key)
    job = Job("job").create_key()
    job.scheduler = company.user("scheduler", allow(["kms:CreateGrant", "kms:RevokeGrant"]), account=job.account)


def build_sound():
    shop = Application("shop", allow(USE), kind="role").create_key()
    applications["shop-eu"] = copy.copy(shop)
    applications["shop-eu"].home = EU

    tags = {f"kms:EncryptionContext:{tag}": f"${{aws:PrincipalTag/{tag}}}" for tag in ("stage", "tenant")}
    tenant = Tenant("tenant", allow(USE, Condition={"StringEquals": tags}), kind="role").create_key()
    tenant.service = company.role("service", allow(ASSUME), account=tenant.account)
    tenant.context = {"stage": "live", "tenant": "a"}


def take_inventory():
    """Makes the calls of a scanner and of `terraform plan`, which an apply with one new grant follows."""
    for name, user_agent in (("scanner", "scanner/1.0"), ("terraform", "APN/1.0 HashiCorp/1.0 Terraform/1.9.8")):
        cards = applications["cards"]
        kms = company.client(company.user(name, allow(), account=cards.account))
        kms.meta.events.register("before-send", partial(set_user_agent, user_agent))
        for key in kms.list_keys()["Keys"]:
            kms.describe_key(KeyId=key["KeyId"])
        kms.list_aliases()
    cards.grant(kms)


def set_user_agent(text, request, **_):
    request.headers["User-Agent"] = text


def forecast(*options):
    done = company.command("readiness", "--output=json", *options)
    holds(done.stdout, done.stderr)
    return done.returncode, json.loads(done.stdout)


def names(entries):
    return {entry["caller"].split("/")[1] for entry in entries}


def stopping(uses):
    return [use for use in uses if use["verdict"] != "continues"]


def all_work():
    for name, application in applications.items():
        eventually(f"{name} works", application.works)


def outage():
    """Kills us-east-1, and returns the applications that stop."""
    cluster.stop(US, signal.SIGKILL)
    eventually("a sound application fails over", applications["shop"].works)
    stopped = {name for name, application in applications.items() if not any(application.works() for _ in range(3))}
    cluster.start(US)
    return stopped


@claim
def the_company_works():
    build_with_drift()
    build_with_regional_designs()
    build_sound()
    take_inventory()
    for application in applications.values():
        application.start()
    all_work()
    for application in applications.values():
        # The agent has then checked each use.
        application.agent.status()

    monthly = applications["monthly"]
    former, monthly.credentials = monthly.credentials, company.access_key("monthly", monthly.account)
    cluster.run("identity", "access-key", "delete", former[0])
    monthly.start()


@claim
def the_forecast_names_exactly_the_applications_that_a_kill_stops():
    code, found = forecast(f"--without={US}")
    equal(code, 1)
    equal({use["verdict"] for use in found["uses"]}, {"continues", "stops"})
    equal(names(found["uses"]), {name for name, application in applications.items() if application.home == US})
    equal(names(found["only_at_home"]), {"scheduler"})
    table = company.command("readiness", f"--without={US}", "--principal=cards").stdout
    holds(f"{applications['cards'].key} (alias/cards)" in table, table)

    equal(names(stopping(found["uses"])), REPAIRED_BY_COMMAND | REPAIRED_BY_HAND | MEANT_TO_STOP)
    equal(outage(), names(stopping(found["uses"])))
    all_work()


@claim
def every_printed_command_runs_and_stops_no_application():
    uses = stopping(forecast()[1]["uses"])
    with_command = [use for use in uses if "meridian " in use["repair"]]
    equal(names(with_command), REPAIRED_BY_COMMAND, {use["repair"] for use in uses})
    for repair in sorted({use["repair"] for use in with_command}):
        account, command = re.search(r"With credentials of account (\d+): meridian (.*)", repair).groups()
        holds(re.search(r" replicate | --only \w+ ", command), f"the narrowest command: {command}")
        secret = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), owner_keys[account], strict=True))
        words = [cluster.binary, *shlex.split(command), "--yes"]
        done = subprocess.run(
            words, env=clean_environment(**secret), capture_output=True, text=True, timeout=COMMAND_SECONDS
        )
        equal(done.returncode, 0, f"{command}: {done.stdout}{done.stderr}")
    all_work()

    (search,) = {use["repair"] for use in uses if names([use]) == {"search-us"} and use["operation"] == "Decrypt"}
    holds(f"in {EU}." in search and re.search(r"would take access from \w+/search-eu", search), search)


@claim
def after_the_other_repairs_the_check_passes_and_only_the_expected_applications_stop():
    expected = f"--expected={company.write('expected.toml', EXPECTED)}"
    equal(forecast(expected)[0], 1)

    american, european, pinned = (applications[name] for name in ("search-us", "search-eu", "pinned"))
    for region in (US, EU):
        american.owner[region].put_key_policy(KeyId=american.key, Policy=key_policy(american, european))
    trust = company.write("trust", document({"Effect": "Allow"} | pinned.trust_of_pod(list(HOSTS))))
    cluster.run("identity", "role", "trust", "pinned", f"--document={trust}", f"--account={pinned.account}")
    company.user("last")

    code, found = forecast(expected)
    equal(([use for use in stopping(found["uses"]) if not use["is_expected"]], found["gaps"], code), ([], [], 0))
    for application in applications.values():
        application.agent.status()
    equal(outage(), MEANT_TO_STOP)


def trust_the_issuer():
    keys = Path(cluster.work.name, "keys.json")
    keys.write_text(issuer.key_set())
    for region in HOSTS:
        with open(cluster.directory / region / "node.toml", "a") as file:
            file.write(f'\n[[sts.oidc_issuers]]\nurl = "{issuer.ISSUER}"\nkeys = "{keys}"\n')


if __name__ == "__main__":
    alone("acceptance.readiness_company")
    seed = int(sys.argv[2]) if sys.argv[2:] else 1
    dice = random.Random(seed)
    with Installed(str(Path(sys.argv[1]).absolute()), HOSTS) as cluster, ExitStack() as stack:
        trust_the_issuer()
        cluster.start(*HOSTS)
        company = Company(cluster)
        managing = allow(["kms:*", "iam:CreateServiceLinkedRole"])
        owner_keys = {account: company.user("owner", managing, account=account) for account in ACCOUNTS}
        owners = {it: {region: company.client(owner_keys[it], region) for region in HOSTS} for it in ACCOUNTS}
        starters = {account: company.user("starter", allow(ASSUME), account=account) for account in ACCOUNTS}
        code = run(f"a company's readiness, seed {seed}, {sys.argv[1]}")
    sys.exit(code)
