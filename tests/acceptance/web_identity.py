"""boto3 in pods and CI jobs, which have a token and no access key: `python -m acceptance.web_identity MERIDIAN`.

The script is the identity provider: it signs tokens as a Kubernetes cluster does. It has a cluster of its own.
"""

import functools
import json
import os
import sys
import tempfile
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from harness.checks import claim, equal, eventually, fail, holds, run
from harness.cluster import Cluster
from harness.issuer import ISSUER, POD, PROVIDER, key_set, token
from harness.regions import ACCOUNT, REGIONS, US

ROLE = f"arn:aws:iam::{ACCOUNT}:role/orders"


def pod(region=US):
    """A session that finds what EKS's webhook puts into a pod, and nothing else."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
        os.environ[name] = os.devnull
    os.environ |= {
        "AWS_ROLE_ARN": ROLE,
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(TOKEN_FILE),
        "AWS_ENDPOINT_URL": CLUSTER.endpoint,
        "AWS_DEFAULT_REGION": region,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    return boto3.Session()


def refused(code, web_identity_token):
    """STS answers a token with this error."""
    sts = pod().client("sts", config=Config(retries={"max_attempts": 0}))
    try:
        sts.assume_role_with_web_identity(RoleArn=ROLE, RoleSessionName="docs", WebIdentityToken=web_identity_token)
    except ClientError as error:
        equal(error.response["Error"]["Code"], code)
    else:
        fail(f"this had to be refused with {code}")


@claim
def a_pod_uses_keys_without_an_access_key():
    TOKEN_FILE.write_text(token() + "\n")
    who = eventually("the role is known", lambda: pod().client("sts").get_caller_identity())
    holds(who["Arn"].startswith(f"arn:aws:sts::{ACCOUNT}:assumed-role/orders/"), who["Arn"])
    for region in REGIONS:
        kms = pod(region).client("kms")
        eventually("the session is accepted", functools.partial(kms.list_keys, Limit=1))


@claim
def the_answer_names_provider_subject_and_audience():
    sts = pod().client("sts")
    answer = sts.assume_role_with_web_identity(RoleArn=ROLE, RoleSessionName="docs", WebIdentityToken=token())
    found = (answer["Provider"], answer["SubjectFromWebIdentityToken"], answer["Audience"])
    equal(found, (PROVIDER, POD, "sts.amazonaws.com"))
    equal(answer["AssumedRoleUser"]["Arn"], f"arn:aws:sts::{ACCOUNT}:assumed-role/orders/docs")


@claim
def tokens_that_are_not_good_have_the_errors_that_sdks_know():
    refused("AccessDenied", token(subject="system:serviceaccount:shop:other"))
    refused("InvalidIdentityToken", token(audience="https://kubernetes.default.svc"))
    refused("ExpiredTokenException", token(age=7200))
    header, claims, signature = token().split(".")
    refused("InvalidIdentityToken", f"{header}.{claims}.{signature[::-1]}")


def document(name, **statement):
    path = FOLDER / name
    path.write_text(json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | statement]}))
    return str(path)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        FOLDER = Path(folder)
        TOKEN_FILE = FOLDER / "token"
        (FOLDER / "keys.json").write_text(key_set())
        with Cluster(sys.argv[1], "--oidc-issuer", f"{ISSUER}={FOLDER / 'keys.json'}") as CLUSTER:
            condition = {"StringEquals": {f"{ISSUER.removeprefix('https://')}:sub": POD}}
            trust = document(
                "trust",
                Principal={"Federated": PROVIDER},
                Action="sts:AssumeRoleWithWebIdentity",
                Condition=condition,
            )
            policy = document("policy", Action="kms:*", Resource="*")
            CLUSTER.run("identity", "role", "create", "orders", "--trust", trust)
            CLUSTER.run("identity", "policy", "put", "orders", "use-keys", "--role", "--document", policy)
            sys.exit(run(f"boto3 {boto3.__version__} with a web identity token"))
