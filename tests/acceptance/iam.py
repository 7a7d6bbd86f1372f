"""The IAM API with boto3 and the AWS CLI: `python -m acceptance.iam MERIDIAN`.

Every answer is compared with the API model of IAM. The script runs its own cluster.
"""

import functools
import json
import os
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import boto3
from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError

from harness.checks import about, claim, equal, eventually, fail, holds, run
from harness.cluster import Cluster
from harness.query import Answers
from harness.regions import ACCESS_KEY, ACCOUNT, AP, EU, PRINCIPALS, REGIONS, SECRET_KEY, STRANGER, US, session

IAM = f"arn:aws:iam::{ACCOUNT}"
MODEL = session(US)._session.get_service_model("iam")
answers = Answers(MODEL)


def document(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def allow(action: str | list[str], resource: str = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def trust(principal: str = ACCOUNT) -> str:
    return document({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "sts:AssumeRole"})


def tags(**pairs: str) -> list[dict[str, str]]:
    return [{"Key": key, "Value": value} for key, value in pairs.items()]


@functools.cache
def client(service: str = "iam", key: tuple[str, ...] = (ACCESS_KEY, SECRET_KEY), region: str = US) -> Any:
    """Returns a client that neither retries nor checks parameters."""
    config = Config(retries={"max_attempts": 0}, parameter_validation=False, read_timeout=30)
    credentials = dict(zip(("aws_access_key_id", "aws_secret_access_key", "aws_session_token"), key, strict=False))
    made = session(US).client(service, region, endpoint_url=CLUSTER.endpoint, config=config, **credentials)
    answers.attach(made)
    return made


def code(call: Callable[..., Any], **arguments: Any) -> str | None:
    """Returns the error code of a call, or None."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def refused(expected: str, call: Callable[..., Any], **arguments: Any) -> None:
    equal(code(call, **arguments), expected, f"{call.__name__} {str(arguments)[:200]}")


def policy(name: str, *statements: dict[str, Any], **more: Any) -> str:
    return client().create_policy(PolicyName=name, PolicyDocument=document(*statements), **more)["Policy"]["Arn"]


def user(name: str, *statements: dict[str, Any], **more: Any) -> tuple[str, str]:
    """Creates a user with an inline policy, and returns an access key."""
    client().create_user(UserName=name, **more)
    if statements:
        client().put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document(*statements))
    key = client().create_access_key(UserName=name)["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


def identity(*arguments: str) -> Any:
    return json.loads(CLUSTER.run("identity", *arguments, "--account", ACCOUNT, "--region", US, "--output", "json"))


@functools.cache
def served() -> frozenset[str]:
    """Returns the operations of the model that the cluster does not call unsupported."""
    nobody = client(key=("alice", "alice-secret"))
    return frozenset(it for it in MODEL.operation_names if code(getattr(nobody, xform_name(it))) != "InvalidAction")


@claim
def a_new_cluster_serves_iam_and_describes_a_caller_of_the_principals_file() -> None:
    for region in REGIONS:
        own = eventually("the new cluster has its format level", client(region=region).get_user)["User"]
        equal((own["UserName"], own["Arn"]), (ACCESS_KEY, f"{IAM}:user/{ACCESS_KEY}"))
    equal(client().list_users()["Users"], [])
    refused("NoSuchEntity", client().create_access_key)


@claim
def users_and_roles_have_tags_policies_and_boundaries() -> None:
    iam, limit = client(), policy("limit", allow("kms:*"), Path="/limits/")
    odd = document(allow("kms:Decrypt", Condition={"StringEquals": {"kms:EncryptionContext:a": "1+1 = 2% <&> é"}}))
    for kind, more in (("user", {}), ("role", {"AssumeRolePolicyDocument": trust()})):
        word = kind.title()

        def call(operation: str, kind: str = kind, word: str = word) -> Callable[..., Any]:
            method = getattr(iam, operation.replace("X", kind))
            return functools.update_wrapper(functools.partial(method, **{f"{word}Name": "Both"}), method)

        with about(kind):
            created = call("create_X")(Path="/team/", Tags=tags(a="1", B="2"), PermissionsBoundary=limit, **more)[word]
            equal(created["Arn"], f"{IAM}:{kind}/team/Both")
            equal(created["PermissionsBoundary"]["PermissionsBoundaryArn"], limit)
            equal(created["PermissionsBoundary"]["PermissionsBoundaryType"], "Policy")
            equal(call("get_X")(**{f"{word}Name": "bOTH"})[word], created)
            refused("EntityAlreadyExists", call("create_X"), **{f"{word}Name": "BOTH"}, **more)
            call("tag_X")(Tags=tags(b="3", c=""))
            call("untag_X")(TagKeys=["A", "unknown"])
            equal(call("list_X_tags")()["Tags"], tags(b="3", c=""))
            refused("LimitExceeded", call("tag_X"), Tags=tags(**{f"k{number}": "" for number in range(49)}))
            refused("ValidationError", call("tag_X"), Tags=tags(**{f"k{number}": "" for number in range(51)}))
            refused("InvalidInput", call("tag_X"), Tags=tags(k="1", K="2"))
            call("tag_X")(Tags=tags(**{"wide\u3000key": "営業部\u3000第一課\u00a0\u2028"}))
            refused("ValidationError", call("tag_X"), Tags=tags(k="a\tb"))
            call("put_X_policy")(PolicyName="odd", PolicyDocument=odd)
            equal(call("get_X_policy")(PolicyName="odd")["PolicyDocument"], json.loads(odd))
            equal(call("list_X_policies")()["PolicyNames"], ["odd"])
            refused("MalformedPolicyDocument", call("put_X_policy"), PolicyName="bad", PolicyDocument="{}")
            refused("DeleteConflict", call("delete_X"))
            call("delete_X_policy")(PolicyName="odd")
            refused("NoSuchEntity", call("delete_X_policy"), PolicyName="odd")
            for _ in range(2):
                call("attach_X_policy")(PolicyArn=limit)
            equal(call("list_attached_X_policies")()["AttachedPolicies"], [{"PolicyName": "limit", "PolicyArn": limit}])
            equal(call("list_attached_X_policies")(PathPrefix="/other/")["AttachedPolicies"], [])
            equal(iam.list_entities_for_policy(PolicyArn=limit)[f"Policy{word}s"][0][f"{word}Name"], "Both")
            shown = iam.get_policy(PolicyArn=limit)["Policy"]
            equal((shown["AttachmentCount"], shown["PermissionsBoundaryUsageCount"]), (1, 1))
            equal([it["Arn"] for it in getattr(iam, f"list_{kind}s")(PathPrefix="/team")[f"{word}s"]], [created["Arn"]])
            refused("DeleteConflict", call("delete_X"))
            call("detach_X_policy")(PolicyArn=limit)
            refused("NoSuchEntity", call("detach_X_policy"), PolicyArn=limit)
            refused("DeleteConflict", iam.delete_policy, PolicyArn=limit)
            call("delete_X_permissions_boundary")()
            holds("PermissionsBoundary" not in call("get_X")()[word], "the boundary is removed")
            refused("NoSuchEntity", call("put_X_permissions_boundary"), PermissionsBoundary=f"{IAM}:policy/limit")
            call("put_X_permissions_boundary")(PermissionsBoundary=limit)
            call("delete_X")()
            refused("NoSuchEntity", call("get_X"))


@claim
def the_version_in_force_decides_for_users_and_running_sessions() -> None:
    iam, arn = client(), policy("random", allow("kms:ListKeys"), Description="Draws", Tags=tags(a="1"))
    key = user("drawer")
    role = iam.create_role(RoleName="drawer", AssumeRolePolicyDocument=trust(f"{IAM}:user/nobody"))["Role"]["Arn"]
    iam.update_assume_role_policy(RoleName="drawer", PolicyDocument=trust())
    iam.update_role(RoleName="drawer", MaxSessionDuration=7200)
    changed = iam.update_role_description(RoleName="drawer", Description="Draws <numbers>")["Role"]
    equal((changed["Description"], changed["MaxSessionDuration"]), ("Draws <numbers>", 7200))
    iam.attach_user_policy(UserName="drawer", PolicyArn=arn)
    iam.attach_role_policy(RoleName="drawer", PolicyArn=arn)
    given = client("sts").assume_role(RoleArn=role, RoleSessionName="test")["Credentials"]
    temporary = (given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"])

    def outcomes(region: str = US) -> set[str | None]:
        return {code(client("kms", it, region).generate_random, NumberOfBytes=1) for it in (key, temporary)}

    version = functools.partial(iam.create_policy_version, PolicyArn=arn, PolicyDocument=document(allow("kms:Gen*")))
    equal(version()["PolicyVersion"]["VersionId"], "v2")
    equal(outcomes(), {"AccessDeniedException"})
    iam.set_default_policy_version(PolicyArn=arn, VersionId="v2")
    equal(outcomes(), {None})
    eventually("another Region has the version", lambda: outcomes(EU) == {None})
    refused("DeleteConflict", iam.delete_policy_version, PolicyArn=arn, VersionId="v2")
    for _ in range(3):
        version()
    refused("LimitExceeded", iam.create_policy_version, PolicyArn=arn, PolicyDocument=document(allow("*")))
    iam.delete_policy_version(PolicyArn=arn, VersionId="v5")
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=document(allow("kms:ListKeys")), SetAsDefault=True)
    equal(outcomes(), {"AccessDeniedException"})
    listed = iam.list_policy_versions(PolicyArn=arn)["Versions"]
    equal([it["VersionId"] for it in listed], ["v6", "v4", "v3", "v2", "v1"])
    first = iam.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]
    equal((first["Document"]["Statement"], first["IsDefaultVersion"]), ([allow("kms:ListKeys")], False))
    iam.tag_policy(PolicyArn=arn, Tags=tags(b="2"))
    iam.untag_policy(PolicyArn=arn, TagKeys=["a"])
    equal(iam.list_policy_tags(PolicyArn=arn)["Tags"], tags(b="2"))
    equal([it["Arn"] for it in iam.list_policies(OnlyAttached=True)["Policies"]], [arn])
    equal(iam.list_policies(Scope="AWS")["Policies"], [])
    iam.detach_user_policy(UserName="drawer", PolicyArn=arn)
    iam.detach_role_policy(RoleName="drawer", PolicyArn=arn)
    refused("DeleteConflict", iam.delete_policy, PolicyArn=arn)
    for old in listed[1:]:
        iam.delete_policy_version(PolicyArn=arn, VersionId=old["VersionId"])
    iam.delete_policy(PolicyArn=arn)
    refused("NoSuchEntity", iam.get_policy, PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")


@claim
def access_keys_work_at_once_and_follow_a_renamed_user() -> None:
    iam, key = client(), user("ada", allow("iam:*AccessKey*", f"{IAM}:user/${{aws:username}}"))
    own, caller = client(key=key), client("sts", key).get_caller_identity
    second = own.create_access_key()["AccessKey"]["AccessKeyId"]
    refused("LimitExceeded", own.create_access_key)
    refused("AccessDenied", own.create_access_key, UserName="drawer")
    others = iam.list_access_keys(UserName="drawer")["AccessKeyMetadata"][0]["AccessKeyId"]
    refused("NoSuchEntity", own.delete_access_key, AccessKeyId=others)
    refused("InvalidAction", own.get_access_key_last_used, AccessKeyId=key[0])
    for unknown in (others, "AKIA" + "0" * 16):
        refused("AccessDenied", own.get_access_key_last_used, AccessKeyId=unknown)
    stranger = client(key=(STRANGER.access_key, STRANGER.secret_key))
    refused("AccessDenied", stranger.get_access_key_last_used, AccessKeyId=second)
    own.delete_access_key(AccessKeyId=second)
    iam.update_access_key(UserName="ada", AccessKeyId=key[0], Status="Inactive")
    refused("InvalidClientTokenId", caller)
    iam.update_access_key(UserName="ada", AccessKeyId=key[0], Status="Active")
    role = iam.create_role(RoleName="adas", AssumeRolePolicyDocument=trust(f"{IAM}:user/ada"))["Role"]["Arn"]
    refused("EntityAlreadyExists", iam.update_user, UserName="ada", NewUserName="Drawer")
    iam.update_user(UserName="ada", NewUserName="eve", NewPath="/moved/")
    equal(caller()["Arn"], f"{IAM}:user/moved/eve")
    refused("DeleteConflict", iam.delete_user, UserName="eve")
    refused("AccessDenied", client("sts", user("ada")).assume_role, RoleArn=role, RoleSessionName="namesake")


@claim
def an_instance_profile_holds_one_role() -> None:
    iam, web = client(), {"InstanceProfileName": "web"}
    iam.create_role(RoleName="web", AssumeRolePolicyDocument=trust())
    refused("NoSuchEntity", iam.get_instance_profile, **web)
    created = iam.create_instance_profile(**web, Path="/shop/", Tags=tags(a="1"))["InstanceProfile"]
    equal((created["Arn"], created["Roles"]), (f"{IAM}:instance-profile/shop/web", []))
    refused("EntityAlreadyExists", iam.create_instance_profile, InstanceProfileName="WEB")
    iam.add_role_to_instance_profile(**web, RoleName="web")
    refused("LimitExceeded", iam.add_role_to_instance_profile, **web, RoleName="drawer")
    equal([it["RoleName"] for it in iam.get_instance_profile(**web)["InstanceProfile"]["Roles"]], ["web"])
    for listed in (
        iam.list_instance_profiles(PathPrefix="/shop/"),
        iam.list_instance_profiles_for_role(RoleName="web"),
    ):
        equal([it["Arn"] for it in listed["InstanceProfiles"]], [created["Arn"]])
    equal(iam.list_instance_profiles_for_role(RoleName="drawer")["InstanceProfiles"], [])
    iam.tag_instance_profile(**web, Tags=tags(A="2"))
    iam.untag_instance_profile(**web, TagKeys=["a"])
    equal(iam.list_instance_profile_tags(**web)["Tags"], tags(A="2"))
    refused("DeleteConflict", iam.delete_instance_profile, **web)
    refused("DeleteConflict", iam.delete_role, RoleName="web")
    refused("NoSuchEntity", iam.remove_role_from_instance_profile, **web, RoleName="drawer")
    iam.remove_role_from_instance_profile(**web, RoleName="web")
    iam.add_role_to_instance_profile(**web, RoleName="web")
    identity("role", "delete", "web", "--yes")
    iam.create_role(RoleName="web", AssumeRolePolicyDocument=trust())
    equal(iam.get_instance_profile(**web)["InstanceProfile"]["Roles"], [], "a namesake is another role")
    iam.delete_instance_profile(**web)


@claim
def many_inline_policies_are_limited_by_their_size() -> None:
    put = functools.partial(client().put_role_policy, RoleName="web")
    for number in range(12):
        put(PolicyName=f"tenant-{number}", PolicyDocument=document(allow("kms:Decrypt")))
    equal(len(client().list_role_policies(RoleName="web")["PolicyNames"]), 12)
    equal(
        code(put, PolicyName="large", PolicyDocument=document(allow("kms:Decrypt", Sid="x" * 10_240))), "LimitExceeded"
    )


@claim
def new_names_never_shadow_the_principals_file() -> None:
    for name in ("alice", "ALICE"):
        refused("EntityAlreadyExists", client().create_user, UserName=name, Path="/other/")
        refused("EntityAlreadyExists", client().update_user, UserName="eve", NewUserName=name)
    for name in ("Alice", "EVE"):
        options = ["--account", ACCOUNT, "--port", str(CLUSTER.base)]
        command = [CLUSTER.binary, "identity", "user", "create", name, *options]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
        holds(done.returncode == 1 and "EntityAlreadyExists" in done.stderr, done.stderr)


@claim
def concurrent_changes_in_all_regions_take_effect_and_lists_have_pages() -> None:
    clients = [client(region=region) for region in REGIONS]
    names = [f"paged-{number:02}" for number in range(12)]
    client().create_user(UserName="tagged")

    def change(number: int) -> None:
        iam = clients[number % 3]
        # Clients repeat a throttled call, which has changed nothing.
        for call, arguments in (
            (iam.create_user, {"UserName": names[number], "Path": "/paged/"}),
            (iam.tag_user, {"UserName": "tagged", "Tags": tags(**{names[number]: ""})}),
        ):
            while (outcome := code(call, **arguments)) == "Throttling":
                pass
            equal(outcome, None)
        iam.get_user(UserName=names[number])

    with ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(change, range(len(names))))
    client().create_user(UserName="unpaged")
    equal([tag["Key"] for tag in client().list_user_tags(UserName="tagged")["Tags"]], names)
    pages = client().get_paginator("list_users").paginate(PathPrefix="/paged/", PaginationConfig={"PageSize": 5})
    equal([[it["UserName"] for it in page["Users"]] for page in pages], [names[:5], names[5:10], names[10:]])
    first = client().list_users(PathPrefix="/paged/", MaxItems=2)
    client().delete_user(UserName=names[1])
    equal(client().list_users(PathPrefix="/paged/", Marker=first["Marker"])["Users"][0]["UserName"], names[2])
    refused("ValidationError", client().list_roles, Marker=first["Marker"])


@claim
def what_meridian_lacks_is_empty_or_not_supported() -> None:
    iam = client()
    lists = {
        "": "AccountAliases Groups SAMLProviders VirtualMFADevices",
        "UserName": "GroupsForUser MFADevices SSHPublicKeys ServiceSpecificCredentials SigningCertificates",
    }
    for parameter, names in lists.items():
        for name in names.split():
            answer = getattr(iam, xform_name(f"List{name}"))(**({parameter: "drawer"} if parameter else {}))
            equal([value for value in answer.values() if isinstance(value, list)], [[]], name)
    refused("NoSuchEntity", iam.list_groups_for_user, UserName="nobody")
    refused("NoSuchEntity", iam.delete_login_profile, UserName="drawer")
    refused("NoSuchEntity", iam.get_login_profile, UserName="drawer")
    refused("InvalidAction", iam.create_group, GroupName="readers")
    for wrong in ({}, {"UserName": "a b"}, {"UserName": "x" * 65}, {"UserName": "x", "Path": "team"}):
        refused("ValidationError", iam.create_user, **wrong)
    refused("ValidationError", iam.list_users, MaxItems=1001)
    refused("ValidationError", iam.update_role, RoleName="drawer", MaxSessionDuration=60)


def every_call(who: tuple[str, str], name: str, arn: str) -> dict[str, str | None]:
    """Calls every served operation with valid parameters, on a user and a role of this name and on a policy."""
    values = {
        **dict.fromkeys(("UserName", "RoleName", "PolicyName", "InstanceProfileName", "Description"), name),
        **dict.fromkeys(("PolicyArn", "PermissionsBoundary"), arn),
        "PolicyDocument": document(allow("*")),
        "AssumeRolePolicyDocument": trust(),
        "VersionId": "v1",
        "AccessKeyId": who[0],
        "Status": "Inactive",
        "Tags": tags(a="1"),
        "TagKeys": ["a"],
    }
    outcomes = {}
    for operation in sorted(served()):
        members = getattr(MODEL.operation_model(operation).input_shape, "members", {})
        given = {member: value for member, value in values.items() if member in members}
        outcomes[operation] = code(getattr(client(key=who), xform_name(operation)), **given)
    return outcomes


@claim
def a_user_with_only_kms_actions_can_change_nothing_and_read_nothing() -> None:
    arn, key = policy("everything", allow("*")), user("keys", allow("kms:*"))
    before = identity("user", "list"), identity("role", "list"), identity("managed-policy", "list")
    for name in ("keys", "drawer", "nobody"):
        equal(every_call(key, name, arn), dict.fromkeys(served(), "AccessDenied"), name)
    equal((identity("user", "list"), identity("role", "list"), identity("managed-policy", "list")), before)
    stranger = client(key=(STRANGER.access_key, STRANGER.secret_key))
    equal(stranger.list_users()["Users"], [])
    refused("NoSuchEntity", stranger.delete_policy, PolicyArn=arn)


@claim
def a_user_with_a_boundary_cannot_lift_it() -> None:
    everything, limit = f"{IAM}:policy/everything", f"{IAM}:policy/limits/limit"
    key = user("bounded", allow("*"), PermissionsBoundary=limit)
    equal(every_call(key, "bounded", limit), dict.fromkeys(served(), "AccessDenied"))
    # Not even if the boundary allows it.
    wide = policy("wide", allow("iam:*"))
    own = client(key=user("wide", allow("*"), PermissionsBoundary=wide))
    own.create_policy_version(PolicyArn=wide, PolicyDocument=document(allow("*")))
    refused("AccessDenied", own.delete_user_permissions_boundary, UserName="WIDE")
    refused("AccessDenied", own.put_user_permissions_boundary, UserName="wide", PermissionsBoundary=everything)
    refused("AccessDenied", own.set_default_policy_version, PolicyArn=wide, VersionId="v2")
    refused("AccessDenied", own.create_policy_version, PolicyArn=wide, PolicyDocument="{}", SetAsDefault=True)
    refused("DeleteConflict", own.delete_policy, PolicyArn=wide)


@claim
def a_delegate_creates_only_principals_with_the_required_boundary() -> None:
    everything, limit = f"{IAM}:policy/everything", f"{IAM}:policy/limits/limit"
    bounded = {"ArnEquals": {"iam:PermissionsBoundary": limit}}
    actions = ["iam:CreateUser", "iam:PutUser*", "iam:AttachUserPolicy", "iam:UpdateUser"]
    statements = (
        allow(actions, f"{IAM}:user/apps/*", Condition=bounded),
        allow("iam:TagUser", Condition={"StringEquals": {"aws:RequestTag/team": "a", "aws:ResourceTag/team": "a"}}),
        allow("iam:Attach*", Condition={"ArnEquals": {"iam:PolicyARN": everything}}) | {"Effect": "Deny"},
    )
    iam = client(key=user("delegate", *statements))
    app = {"UserName": "app", "Path": "/apps/", "PermissionsBoundary": limit}
    for wrong in ({"PermissionsBoundary": everything}, {"Path": "/"}, {"Tags": tags(team="b")}):
        refused("AccessDenied", iam.create_user, **app | wrong)
    refused("AccessDenied", iam.create_user, UserName="app", Path="/apps/")
    iam.create_user(**app, Tags=tags(team="a"))
    iam.attach_user_policy(UserName="app", PolicyArn=limit)
    refused("AccessDenied", iam.attach_user_policy, UserName="app", PolicyArn=f"{IAM}:policy/EVERYTHING")
    refused("AccessDenied", iam.put_user_permissions_boundary, UserName="app", PermissionsBoundary=everything)
    refused("AccessDenied", iam.delete_user_permissions_boundary, UserName="app")
    refused("AccessDenied", iam.update_user, UserName="app", NewPath="/admins/")
    refused("AccessDenied", iam.tag_user, UserName="drawer", Tags=tags(team="a"))
    iam.put_user_policy(UserName="app", PolicyName="own", PolicyDocument=document(allow("*")))
    client().delete_user_permissions_boundary(UserName="app")
    refused("AccessDenied", iam.put_user_policy, UserName="app", PolicyName="own", PolicyDocument=document(allow("*")))


@claim
def the_command_line_manages_the_same_things() -> None:
    iam, file, arn = client(), Path(CLUSTER.work.name) / "policy.json", f"{IAM}:policy/cli/shared"
    file.write_text(document(allow("kms:Decrypt")))
    identity("managed-policy", "create", "shared", "--document", str(file), "--path", "/cli/", "--tag", "a=1")
    equal(identity("managed-policy", "update", arn, "--document", str(file))["default_version_id"], "v2")
    identity("managed-policy", "set-default", "shared", "v1")
    identity("tag", "put", "shared", "b=2", "--policy")
    identity("tag", "delete", "shared", "a", "--policy")
    shown = iam.get_policy(PolicyArn=arn)["Policy"]
    equal((shown["DefaultVersionId"], shown["Tags"]), ("v1", tags(b="2")))
    equal(identity("managed-policy", "get", "shared", "--version-id", "v2"), json.loads(file.read_text()))
    equal(identity("managed-policy", "attach", "shared", "drawer", "--role")["attached_policies"], [arn])
    equal(identity("boundary", "put", "drawer", "--role", "--policy", "shared")["boundary_policy"], arn)
    identity("role", "description", "drawer", "From the command line")
    role = iam.get_role(RoleName="drawer")["Role"]
    equal((role["Description"], role["PermissionsBoundary"]["PermissionsBoundaryArn"]), ("From the command line", arn))
    identity("managed-policy", "detach", "shared", "drawer", "--role")
    identity("boundary", "delete", "drawer", "--role")
    identity("managed-policy", "delete", "shared")
    refused("NoSuchEntity", iam.get_policy, PolicyArn=arn)
    equal(identity("user", "rename", "tagged", "--to", "retagged")["arn"], f"{IAM}:user/retagged")


@claim
def an_operator_switches_the_api_off_and_on_in_every_region() -> None:
    allowed = set(identity("iam-api", "disable")["allowed_principals"])
    holds({f"{IAM}:user/{ACCESS_KEY}", f"{IAM}:user/delegate"} <= allowed, allowed)
    holds(not allowed & {f"{IAM}:user/keys", f"{IAM}:user/bounded"}, allowed)
    refused("AccessDenied", client().create_user, UserName="refused")
    eventually("another Region refuses too", lambda: code(client(region=AP).list_users) == "AccessDenied")
    equal(identity("iam-api", "enable", "--yes")["enabled"], True)
    client().list_users()


@claim
def the_aws_cli_works_and_the_audit_log_has_no_secret() -> None:
    environment = os.environ | {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
    environment |= {"AWS_ENDPOINT_URL": CLUSTER.endpoint, "AWS_DEFAULT_REGION": US, "AWS_EC2_METADATA_DISABLED": "true"}

    def aws(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "awscli", "iam", *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)

    role = json.loads(aws("create-role", "--role-name", "orders", "--assume-role-policy-document", trust()).stdout)
    equal(role["Role"]["AssumeRolePolicyDocument"], json.loads(trust()))
    key = json.loads(aws("create-access-key", "--user-name", "unpaged").stdout)["AccessKey"]
    holds("CreateGroup is not supported" in aws("create-group", "--group-name", "readers").stderr, "a clear refusal")
    secret = key["SecretAccessKey"]
    refused("ValidationError", client().delete_access_key, UserName="unpaged", AccessKeyId=secret)
    text = CLUSTER.run("audit", "search", "--region", US, "--limit", "10000", "--output", "json")
    holds(secret not in text and secret not in CLUSTER.log.read_text(), "a secret is recorded")
    records = [record for record in json.loads(text) if record["eventSource"] == "iam.amazonaws.com"]
    (created,) = [it for it in records if it.get("responseElements") == {"accessKeyId": key["AccessKeyId"]}]
    equal((created["eventName"], created["readOnly"]), ("CreateAccessKey", False))
    equal(created["requestParameters"], {"userName": "unpaged"})
    holds(any(it.get("errorCode") == "AccessDenied" for it in records), "denied calls are recorded")
    CLUSTER.run("audit", "reconcile")


@claim
def without_a_majority_reads_work_and_changes_can_be_repeated_later() -> None:
    for region in (EU, AP):
        CLUSTER.run("chaos", "kill", region)
    refused("ServiceUnavailable", client().create_user, UserName="late")
    refused("NoSuchEntity", client().get_user, UserName="late")
    client().get_user(UserName="unpaged")


@claim
def every_served_operation_was_called_and_all_answers_conform_to_the_model() -> None:
    equal(served() - answers.succeeded, {"DeleteLoginProfile", "GetAccessKeyLastUsed", "GetLoginProfile"})
    if answers.differences:
        fail("\n".join(sorted(set(answers.differences))))
    root = f'<GetUserResponse xmlns="{MODEL.metadata["xmlNamespace"]}"><GetUserResult>'
    wrong = f"{root}<User><Path>team</Path><Colour/></User></GetUserResult></GetUserResponse>"
    equal(len(answers.compare("GetUser", 200, wrong.encode())), 6, "the comparison finds differences")
    print(f"        {answers.count} answers of {len(served())} served operations")


if __name__ == "__main__":
    with Cluster(sys.argv[1], principals=PRINCIPALS) as CLUSTER:
        sys.exit(run(f"IAM, with boto3 {boto3.__version__}"))
