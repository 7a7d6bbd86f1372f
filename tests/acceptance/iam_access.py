"""Who can widen access through IAM and STS, operators' rights and residency.

Usage: `python -m acceptance.iam_access MERIDIAN`.

The script runs a cluster from `meridian init`, in a network of its own.
"""

import functools
import json
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError

from harness.alone import alone
from harness.checks import about, claim, equal, eventually, holds, refused, run
from harness.cluster import COMMAND_SECONDS, die_with_parent, output_of
from harness.importing import import_material, new_material
from harness.installed import API_PORT, Installed
from harness.page import text_of
from harness.regions import ACCOUNT, AP, EU, US, arn, create, primary, replicate, session, state

IAM = f"arn:aws:iam::{ACCOUNT}"
HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
PAGE = Path(__file__).parents[2] / "docs/iam.md"
DENIED = "AccessDeniedException"

Key = tuple[str, ...]
# Repeated after the restart of every node.
lasting: list[Callable[[], None]] = []


def document(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def allow(action: str | list[str], resource: str | list[str] = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def deny(action: str | list[str], resource: str = "*", **more: Any) -> dict[str, Any]:
    return allow(action, resource, **more) | {"Effect": "Deny"}


def trusts(principal: str = ACCOUNT, effect: str = "Allow") -> dict[str, Any]:
    return {"Effect": effect, "Principal": {"AWS": principal}, "Action": "sts:AssumeRole"}


def tags(**pairs: str) -> list[dict[str, str]]:
    return [{"Key": key, "Value": value} for key, value in pairs.items()]


@functools.cache
def client(service: str = "iam", key: Key = (), at: str = EU, signed_for: str | None = None) -> Any:
    """Returns a client of one Region's endpoint that neither retries nor checks; by default the administrator's."""
    names = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
    return boto().client(
        service,
        signed_for or at,
        endpoint_url=f"https://{HOSTS[at]}:{API_PORT}",
        verify=str(CLUSTER.authority),
        config=Config(retries={"max_attempts": 0}, parameter_validation=False, read_timeout=30),
        **dict(zip(names, key or CLUSTER.credentials(), strict=False)),
    )


@functools.cache
def boto() -> Any:
    return session(EU)


def code(call: Callable[..., Any], **arguments: Any) -> str | None:
    """Returns the error code of a call, or None."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def give(name: str, *statements: dict[str, Any]) -> None:
    client().put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document(*statements))


def user(name: str, *statements: dict[str, Any], **more: Any) -> Key:
    client().create_user(UserName=name, **more)
    if statements:
        give(name, *statements)
    key = client().create_access_key(UserName=name)["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


def policy(name: str, *statements: dict[str, Any], **more: Any) -> str:
    return client().create_policy(PolicyName=name, PolicyDocument=document(*statements), **more)["Policy"]["Arn"]


def role(name: str, *statements: dict[str, Any]) -> str:
    return client().create_role(RoleName=name, AssumeRolePolicyDocument=document(*statements))["Role"]["Arn"]


def kms_key(*statements: dict[str, Any]) -> str:
    text = document(allow("kms:*", Principal={"AWS": ACCOUNT}), *statements)
    return client("kms").create_key(Policy=text)["KeyMetadata"]["Arn"]


def encrypts(key: Key, key_id: str) -> str | None:
    return code(client("kms", key).encrypt, KeyId=key_id, Plaintext=b"x")


def attempt(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs an operator's command, whatever its exit code."""
    command = [CLUSTER.binary, *arguments, "--cluster", CLUSTER.file]
    return subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_SECONDS)


def identity(*arguments: str) -> Any:
    return json.loads(CLUSTER.run("identity", *arguments, "--region", EU, "--output", "json"))


@claim
def policies_and_grants_follow_a_renamed_user_and_not_its_name() -> None:
    iam, kms, old, new = client(), client("kms"), f"{IAM}:user/contractor", f"{IAM}:user/moved/temp"
    eventually("the new cluster serves IAM", iam.list_users)
    own = user("contractor", allow(["kms:Encrypt", "sts:AssumeRole"]))
    unique_id = iam.get_user(UserName="contractor")["User"]["UserId"]
    by_name = kms_key(deny("kms:*", Principal={"AWS": old}))
    by_id = kms_key(deny("kms:*", Principal="*", Condition={"StringEquals": {"aws:userid": unique_id}}))
    shared = kms_key(allow("kms:DescribeKey", Principal={"AWS": old}))
    grant = functools.partial(kms.create_grant, KeyId=shared, Operations=["GenerateDataKey"])
    grants = [grant(GranteePrincipal=old, RetiringPrincipal=old)["GrantId"]]
    closed = role("closed", trusts(), trusts(old, "Deny"))

    def outcomes(key: Key) -> list[str | None]:
        return [
            encrypts(key, by_name),
            encrypts(key, by_id),
            code(client("sts", key).assume_role, RoleArn=closed, RoleSessionName="try"),
            code(client("kms", key).describe_key, KeyId=shared),
            code(client("kms", key).generate_data_key, KeyId=shared, NumberOfBytes=1),
        ]

    before, name = [DENIED, DENIED, "AccessDenied", None, None], "contractor"
    equal(outcomes(own), before)
    for to, path in (("other", "/"), ("contractor", "/"), ("contractor", "/moved/"), ("temp", "/moved/")):
        iam.update_user(UserName=name, NewUserName=to, NewPath=path)
        name = to
        equal(outcomes(own), before, path + to)
    equal(
        {client("sts", own).get_caller_identity()["UserId"], identity("user", "describe", name)["unique_id"]},
        {unique_id},
    )
    holds(new in kms.get_key_policy(KeyId=by_name)["Policy"], "the key policy shows the new ARN")
    equal(iam.get_role(RoleName="closed")["Role"]["AssumeRolePolicyDocument"]["Statement"][1], trusts(new, "Deny"))
    grants += [grant(GranteePrincipal=new, RetiringPrincipal=new)["GrantId"]]
    for operation, filters in (
        ("list_grants", {"KeyId": shared, "GranteePrincipal": new}),
        ("list_retirable_grants", {"RetiringPrincipal": new}),
    ):
        pages = kms.get_paginator(operation).paginate(**filters, PaginationConfig={"PageSize": 1})
        equal([it["GrantId"] for it in pages.search("Grants")], sorted(grants), operation)
    namesake = user("contractor", allow(["kms:Encrypt", "sts:AssumeRole"]))
    equal(kms.list_grants(KeyId=shared, GranteePrincipal=old)["Grants"], [])
    later = kms_key(allow("kms:DescribeKey", Principal={"AWS": old}))

    def check() -> None:
        equal((outcomes(own), outcomes(namesake)), (before, [None, None, None, DENIED, DENIED]))
        equal([code(client("kms", key).describe_key, KeyId=later) for key in (own, namesake)], [DENIED, None])

    check()
    lasting.append(check)


@claim
def iam_is_requested_in_the_global_region() -> None:
    local, central = (
        user(region, allow("*", Condition={"StringEquals": {"aws:RequestedRegion": region}})) for region in (EU, US)
    )
    client("kms", local).list_keys()
    equal(code(client("kms", central).list_keys), DENIED)
    target = role("regional", trusts())
    for signed_for in (EU, US, "aws-global"):
        listed = [code(client("iam", key, EU, signed_for).list_users) for key in (local, central)]
        equal(listed, ["AccessDenied", None], signed_for)
        calls = (client("sts", key, EU, signed_for).assume_role for key in (local, central))
        assumed = [code(call, RoleArn=target, RoleSessionName="try") for call in calls]
        equal(assumed, [None, "AccessDenied"] if signed_for == EU else listed, signed_for)


@claim
def a_required_boundary_gives_no_credentials_of_existing_users() -> None:
    limit = policy("limit", allow("kms:ListKeys"))
    key = user("delegate", allow("iam:*", Condition={"StringEquals": {"iam:PermissionsBoundary": limit}}))
    iam = client(key=key)
    iam.create_user(UserName="payroll", PermissionsBoundary=limit)
    iam.attach_user_policy(UserName="payroll", PolicyArn=limit)
    for call, more in (
        (iam.create_access_key, {}),
        (iam.update_user, {"NewPath": "/a/"}),
        (iam.tag_user, {"Tags": tags(a="1")}),
    ):
        equal(code(call, UserName="payroll", **more), "AccessDenied", call.__name__)
    misspelt = deny("iam:AttachUserPolicy", Condition={"ArnEquals": {"iam:PolicyARNs": limit}})
    equal(code(lambda: give("delegate", misspelt)), "MalformedPolicyDocument")
    for path in ("/*/", "/a?/", "/${aws:username}/", "/a//"):
        equal(code(lambda path=path: policy("odd", allow("*"), Path=path)), "InvalidInput", path)


@claim
def another_letter_case_removes_no_protected_tag() -> None:
    arn = policy("tagged", allow("kms:Encrypt"), Tags=tags(protected="yes", Team="a", team="b"))
    client().create_user(UserName="tagged", Tags=tags(protected="yes"))
    guard = deny(["iam:Tag*", "iam:Untag*"], Condition={"ForAnyValue:StringEquals": {"aws:TagKeys": "protected"}})
    edits = deny("iam:CreatePolicyVersion", Condition={"StringEquals": {"aws:ResourceTag/protected": "yes"}})
    iam = client(key=user("tagger", allow("iam:*"), guard, edits))
    iam.untag_policy(PolicyArn=arn, TagKeys=["PROTECTED", "Team"])
    iam.tag_policy(PolicyArn=arn, Tags=tags(PROTECTED="no"))
    equal(iam.list_policy_tags(PolicyArn=arn)["Tags"], tags(PROTECTED="no", protected="yes", team="b"))
    equal(code(iam.create_policy_version, PolicyArn=arn, PolicyDocument=document(allow("*"))), "AccessDenied")
    equal(code(iam.untag_user, UserName="tagged", TagKeys=["PROTECTED"]), "AccessDenied")
    equal(code(iam.tag_user, UserName="tagged", Tags=tags(PROTECTED="no")), "AccessDenied")


@claim
def lists_are_authorised_by_their_path() -> None:
    shop = client(key=user("shop", allow("iam:*", f"{IAM}:*/shop/*")))
    blind = client(key=user("blind", allow("iam:*"), deny("iam:*", f"{IAM}:user/*")))
    for name in ("list_users", "list_roles", "list_policies", "list_instance_profiles"):
        outcomes = [code(getattr(shop, name), PathPrefix=it) for it in ("/shop/", "/shop/a/", "/shop", "/")]
        equal([*outcomes, code(getattr(shop, name))], [None, None, *["AccessDenied"] * 3], name)
        equal(code(getattr(blind, name)), "AccessDenied" if name == "list_users" else None, name)


@claim
def the_command_line_follows_the_rules_of_iam() -> None:
    iam, file = client(), Path(CLUSTER.work.name) / "policy.json"
    file.write_text(document(allow("kms:ListKeys")))
    iam.create_user(UserName="both")
    role("both", trusts())
    for kind, options in (("user", ()), ("role", ("--role",))):
        names = functools.partial(getattr(iam, f"list_{kind}_policies"), **{f"{kind.title()}Name": "both"})
        for name in ("Use", "USE"):
            identity("policy", "put", "BOTH", name, "--document", str(file), *options)
        equal(names()["PolicyNames"], ["Use"])
        equal(identity("policy", "get", "both", "use", *options), json.loads(file.read_text()))
        identity("policy", "delete", "both", "use", *options)
        equal(names()["PolicyNames"], [])
        identity(kind, "delete", "Both", "--yes")
        equal(code(names), "NoSuchEntity")


def changes() -> list[tuple[str, list[str], dict[str, Any]]]:
    """Returns every change of the IAM API, with its resources and parameters, in an order in which each is possible."""
    text, arn = document(allow("kms:ListKeys")), f"{IAM}:policy/subject"
    key = {"UserName": "holder", "AccessKeyId": user("holder")[0]}
    holder, tagged, untagged = [f"{IAM}:user/holder"], {"Tags": tags(a="1")}, {"TagKeys": ["a"]}
    listed = [
        ("CreateAccessKey", holder, {"UserName": "holder"}),
        ("UpdateAccessKey", holder, key | {"Status": "Inactive"}),
        ("DeleteAccessKey", holder, key),
        ("UpdateUser", [*holder, f"{IAM}:user/renamed"], {"UserName": "holder", "NewUserName": "renamed"}),
        ("CreatePolicy", [arn], {"PolicyName": "subject", "PolicyDocument": text}),
    ]

    def add(word: str, named: dict[str, str], *calls: tuple[str, dict[str, Any]]) -> None:
        resource = f"{IAM}:{xform_name(word, '-')}/subject"
        listed.extend((name.replace("*", word), [resource], named | more) for name, more in calls)

    tagging, trust = (("Tag*", tagged), ("Untag*", untagged)), document(trusts())
    for word, more in (("User", {}), ("Role", {"AssumeRolePolicyDocument": trust})):
        add(
            word,
            {f"{word}Name": "subject"},
            ("Create*", more),
            *tagging,
            ("Put*Policy", {"PolicyName": "own", "PolicyDocument": text}),
            ("Delete*Policy", {"PolicyName": "own"}),
            ("Attach*Policy", {"PolicyArn": arn}),
            ("Detach*Policy", {"PolicyArn": arn}),
            ("Put*PermissionsBoundary", {"PermissionsBoundary": arn}),
            ("Delete*PermissionsBoundary", {}),
        )
    of_role = {"RoleName": "subject"}
    profile = (("Create*", {}), *tagging, ("AddRoleTo*", of_role), ("RemoveRoleFrom*", of_role), ("Delete*", {}))
    add("InstanceProfile", {"InstanceProfileName": "subject"}, *profile)
    add("User", {"UserName": "subject"}, ("Delete*", {}))
    updates = (("Update*", {"MaxSessionDuration": 7200}), ("Update*Description", {"Description": "New"}))
    add("Role", of_role, *updates, ("UpdateAssume*Policy", {"PolicyDocument": document(trusts("*"))}), ("Delete*", {}))
    versions = (("SetDefault*Version", {"VersionId": "v2"}), ("Delete*Version", {"VersionId": "v1"}))
    add(
        "Policy", {"PolicyArn": arn}, *tagging, ("Create*Version", {"PolicyDocument": text}), *versions, ("Delete*", {})
    )
    return listed


@claim
def each_change_needs_its_own_action_on_its_own_resource() -> None:
    listed, iam = changes(), client(key=user("caller"))
    for operation, resources, parameters in listed:
        with about(operation):
            action, call = f"iam:{operation}", getattr(iam, xform_name(operation))
            for resource in resources:
                give(
                    "caller",
                    {"Effect": "Allow", "NotAction": action, "Resource": "*"},
                    {"Effect": "Allow", "Action": "*", "NotResource": resource},
                )
                equal(code(call, **parameters), "AccessDenied", resource)
            give("caller", allow(action, resources))
            call(**parameters)
    table = text_of(PAGE, "Whose access a change can widen")
    documented = {
        name for row in re.findall(r"^\| (.*?) \|", table, re.MULTILINE) for name in re.findall(r"`(\w+)`", row)
    }
    equal(documented, {operation for operation, *_ in listed}, "the table of docs/iam.md")
    # Every other operation that could change something is not served, or finds nothing to change.
    others = {
        name for name in iam.meta.service_model.operation_names if not name.startswith(("Get", "List"))
    } - documented
    equal({name for name in others if code(getattr(iam, xform_name(name))) != "InvalidAction"}, {"DeleteLoginProfile"})


@claim
def managed_session_policies_limit_a_session_by_their_version_in_force() -> None:
    iam, arn = client(), role("deploy", trusts())
    iam.put_role_policy(RoleName="deploy", PolicyName="own", PolicyDocument=document(allow(["kms:List*", "kms:Gen*"])))
    keys, wide = policy("keys", allow("kms:ListKeys")), policy("wide", allow("*"), deny("kms:ListKeys"))
    assume = functools.partial(client("sts").assume_role, RoleArn=arn, RoleSessionName="plan")

    def begin(*arns: str, **more: str) -> Key:
        given = assume(PolicyArns=[{"arn": arn} for arn in arns], **more)["Credentials"]
        return given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"]

    def allowed(key: Key, at: str = EU) -> str:
        kms = client("kms", key, at)
        calls = {"keys": kms.list_keys, "aliases": kms.list_aliases, "create": kms.create_key}
        return " ".join(name for name, call in calls.items() if code(call) is None)

    narrow, both = begin(keys), begin(keys, wide)
    equal([allowed(it) for it in (begin(), narrow, both)], ["keys aliases", "keys", "aliases"])
    equal(allowed(begin(keys, Policy=document(allow("kms:ListAliases")))), "keys aliases")
    iam.create_policy_version(PolicyArn=keys, PolicyDocument=document(allow("kms:ListAliases")), SetAsDefault=True)
    equal(allowed(narrow), "aliases")
    eventually("another Region has the version", lambda: allowed(narrow, AP) == "aliases")
    iam.delete_policy(PolicyArn=wide)
    policy("wide", allow("*"))
    equal(allowed(both), "", "a deleted policy denies everything, and its namesake does not replace it")
    equal(code(assume, PolicyArns=[{"arn": f"{IAM}:policy/missing"}]), "MalformedPolicyDocument")
    equal(code(assume, PolicyArns=[{"arn": keys}] * 11), "ValidationError")
    lasting.append(lambda: equal((allowed(narrow), allowed(both)), ("aliases", "")))


@claim
def material_is_imported_into_a_replica_through_the_endpoint_of_another_region() -> None:
    first, material = client("kms"), new_material("SYMMETRIC_DEFAULT")
    key_id = first.create_key(MultiRegion=True, Origin="EXTERNAL")["KeyMetadata"]["KeyId"]
    import_material(first, key_id, "SYMMETRIC_DEFAULT", material)
    replicate(first, client("kms", at=AP), key_id, wanted="PendingImport")
    import_material(client("kms", at=EU, signed_for=AP), key_id, "SYMMETRIC_DEFAULT", material)
    blob = first.encrypt(KeyId=key_id, Plaintext=b"x")["CiphertextBlob"]
    equal(client("kms", at=AP).decrypt(CiphertextBlob=blob)["Plaintext"], b"x")


@claim
def an_operator_with_the_right_failover_drills_the_loss_of_a_region_under_its_own_name() -> None:
    work = Path(CLUSTER.work.name)
    output_of(CLUSTER.binary, "certificates", "principal", str(CLUSTER.directory), "drills")
    identity("user", "create", "drills", "--certificate", "spiffe://clients/principal/drills")
    give("drills", allow(["kms:Encrypt", "kms:Decrypt", "kms:RotateKeyOnDemand"]))
    CLUSTER.run("operator", "create", "on-call", "--rights", "failover", "--out", str(work / "on-call"))
    # The replicas follow user and operator in the control log, so every Region knows both when they are enabled.
    key_id = create(client("kms", at=AP), MultiRegion=True)
    for region in (US, EU):
        replicate(client("kms", at=AP), client("kms", at=region), key_id)

    on_call, report = ["--cluster", str(work / "on-call")], str(work / "report")
    command = [CLUSTER.binary, "drill", "region-loss", "--key", key_id, "--from", AP, "--to", EU, "--yes", *on_call]
    command += ["--principal", str(CLUSTER.directory / "principal-drills.pem"), "--report", report]
    command += ["--measure", "1s", "--callers", "1", "--within", "5m", "--patience", "2m"]
    printed = ""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "preexec_fn": die_with_parent}
    with subprocess.Popen(command, **options) as drill:
        for line in drill.stdout:
            printed += line
            if line.startswith(f"Cut {AP} off now"):
                CLUSTER.stop(AP, signal.SIGKILL)
            elif line.startswith(f"Bring {AP} back now"):
                CLUSTER.start(AP)
    equal(drill.returncode, 0, printed)
    equal(primary(client("kms"), key_id), EU)

    verified = output_of(CLUSTER.binary, "drill", "verify", report, *on_call)
    holds("for the operator `on-call`" in verified, f"the signature names the operator: {verified}")
    records = json.loads(CLUSTER.run("audit", "search", "--principal", "on-call", "--output", "json"))
    named = {record["eventName"] for record in records if record["userIdentity"]["principalId"] == "on-call"}
    equal({"Promote", "ActivateRotation", "SignDrillReport"} - named, set(), "records that do not name the operator")


@claim
def a_rule_that_matches_a_tag_in_one_region_keeps_imports_rotations_and_promotions_from_another() -> None:
    eu, us, ap = (client("kms", at=region) for region in (EU, US, AP))
    secret = new_material("SYMMETRIC_DEFAULT")
    generated, imported = create(eu, MultiRegion=True), create(eu, MultiRegion=True, Origin="EXTERNAL")
    import_material(eu, imported, "SYMMETRIC_DEFAULT", secret)
    states = {generated: "Enabled", imported: "PendingImport"}
    for key_id, wanted in states.items():
        replicate(eu, us, key_id, wanted)
    rules = Path(CLUSTER.work.name) / "rules.toml"
    rules.write_text(f'[[rule]]\nname = "west"\ntag = {{ key = "data", value = "west" }}\nallow = ["{US}", "{EU}"]\n')
    CLUSTER.run("residency", "put", str(rules), "--yes")

    # Only a Region that does not know of the forbidden replica accepts the tag.
    CLUSTER.stop(US)
    eventually("the others have a leader", lambda: client().tag_user(UserName="tagged", Tags=tags(a="0")))
    for key_id, wanted in states.items():
        replicate(eu, ap, key_id, wanted)
    for region in (EU, AP):
        CLUSTER.stop(region)
    CLUSTER.start(US)
    for key_id in states:
        us.tag_resource(KeyId=key_id, Tags=[{"TagKey": "data", "TagValue": "west"}])
    CLUSTER.start(EU, AP)

    obstacle = f"the residency rule west does not allow the key in {AP}"
    for key_id in states:
        plan = ("promote", key_id, "--to", AP, "--plan")
        eventually("the tag is in the control log", lambda plan=plan: obstacle in attempt(*plan).stdout)
    # A Region that has made a change has applied all earlier ones.
    for region in (EU, AP):
        client(at=region).tag_user(UserName="tagged", Tags=tags(a=region))
    found = json.loads(attempt("residency", "check", "--output", "json").stdout)["violations"]
    equal({(it["key_id"], it["region"]) for it in found}, {(key_id, AP) for key_id in states})

    def forbidden(region: str, key_id: str) -> str:
        return f"{arn(region, key_id)} may not be in Region {AP}, with an explicit deny in the residency rule west"

    importing = {"key_id": imported, "spec": "SYMMETRIC_DEFAULT", "material": secret}
    refused(DENIED, forbidden(AP, imported), import_material, kms=ap, **importing)
    import_material(us, **importing)
    equal([state(ap, imported), state(us, imported)], ["PendingImport", "Enabled"])
    refused(DENIED, forbidden(EU, generated), eu.rotate_key_on_demand, KeyId=generated)
    refused(DENIED, forbidden(EU, generated), eu.update_primary_region, KeyId=generated, PrimaryRegion=AP)
    promotion = attempt("promote", generated, "--to", AP, "--yes")
    equal((promotion.returncode, promotion.stderr), (1, f"meridian: cannot promote: {obstacle}\n"))
    described = json.loads(CLUSTER.run("keys", "describe", generated, "--output", "json"))
    equal((described["key"]["primary_region"], len(described["materials"])), (EU, 1))


@claim
def iam_and_sts_are_global_while_the_global_region_is_down() -> None:
    CLUSTER.stop(US, signal.SIGKILL)
    eventually("the others have a leader", lambda: client().tag_user(UserName="tagged", Tags=tags(a="1")))
    for at, signed_for in ((EU, US), (AP, "aws-global")):
        client(at=at, signed_for=signed_for).create_access_key(UserName="tagged")
        client("sts", at=at, signed_for=signed_for).assume_role(RoleArn=f"{IAM}:role/deploy", RoleSessionName="global")
    equal(code(client("kms", signed_for=US).list_keys), "ServiceUnavailableException")
    equal(code(client("kms", signed_for="aws-global").list_keys), "InvalidSignatureException")
    equal(code(client(signed_for="cn-north-1").list_users), "SignatureDoesNotMatch")


@claim
def everything_holds_after_a_restart_of_every_node() -> None:
    key = user("waiting")
    client().create_instance_profile(InstanceProfileName="kept")
    for region in (EU, AP):
        CLUSTER.stop(region)
    CLUSTER.start(*HOSTS)
    eventually("the directory is confirmed", client("sts", key).get_caller_identity)
    for check in lasting:
        check()
    client().get_instance_profile(InstanceProfileName="kept")


if __name__ == "__main__":
    alone("acceptance.iam_access")
    with Installed(sys.argv[1], HOSTS) as CLUSTER:
        CLUSTER.start(*HOSTS)
        sys.exit(run("Access through IAM and STS"))
