"""CloudWatch's figures of keys with boto3 and the AWS CLI: `python -m acceptance.cloudwatch ENDPOINT`.

The script runs itself a second time with an older boto3, which uses the Query protocol.
"""

import datetime
import functools
import os
import subprocess
import sys
from pathlib import Path

import botocore
from botocore.config import Config
from botocore.exceptions import ClientError

from harness.checks import claim, equal, fail, holds, refused, run
from harness.importing import import_material
from harness.regions import (
    ACCESS_KEY,
    ADMINISTRATOR,
    ALICE,
    EU,
    SECRET_KEY,
    STRANGER,
    US,
    arn,
    clients,
    create,
    session,
)

ENDPOINT = sys.argv[1]
# Packages of `older-requirements.txt`, which `.ci/run` installs beside the others.
OLDER = Path(sys.prefix) / "older"
IS_OLDER = str(OLDER) in sys.path
ENCRYPTIONS, DECRYPTIONS = 5, 3
HOUR = datetime.timedelta(hours=1)


@functools.cache
def watch(region=US, principal=ADMINISTRATOR):
    return session(region, principal.access_key, principal.secret_key).client(
        "cloudwatch", endpoint_url=ENDPOINT, config=Config(retries={"max_attempts": 0})
    )


@functools.cache
def used_key():
    """Returns the ID of a key with a known number of requests."""
    us = clients(ENDPOINT)[US]
    key_id = create(us)
    for _ in range(ENCRYPTIONS):
        ciphertext = us.encrypt(KeyId=key_id, Plaintext=b"x")["CiphertextBlob"]
    for _ in range(DECRYPTIONS):
        us.decrypt(CiphertextBlob=ciphertext)
    return key_id


def dimensions(**values):
    return [{"Name": name, "Value": value} for name, value in values.items()]


def now():
    return datetime.datetime.now(datetime.UTC)


def statistics(name, region=US, principal=ADMINISTRATOR, statistic="Sum", **values):
    found = watch(region, principal).get_metric_statistics(
        Namespace="AWS/KMS",
        MetricName=name,
        Dimensions=dimensions(**values),
        StartTime=now() - HOUR,
        EndTime=now() + HOUR,
        Period=60,
        Statistics=[statistic],
    )
    equal(found["Label"], name)
    return [point[statistic] for point in found["Datapoints"]]


@claim
def the_version_uses_the_expected_protocol():
    seen = []
    client = watch(EU)
    client.meta.events.register("before-send.cloudwatch", lambda request, **_: seen.append(request.headers))
    client.list_metrics()
    version = tuple(int(part) for part in botocore.__version__.split("."))
    equal(version < (1, 42, 7), IS_OLDER, botocore.__version__)
    equal("X-Amz-Target" not in seen[0], IS_OLDER, "the Query protocol")


@claim
def figures_agree_with_the_number_of_requests():
    key_id, key_arn = used_key(), arn(US, used_key())
    equal(sum(statistics("SuccessfulRequest", KeyArn=key_arn, Operation="Encrypt")), ENCRYPTIONS)
    equal(sum(statistics("SuccessfulRequest", KeyArn=key_arn, Operation="Decrypt")), DECRYPTIONS)
    equal(sum(statistics("NumberOfEncryptRequests", KeyId=key_id)), ENCRYPTIONS)
    equal(sum(statistics("NumberOfDecryptCalls", KeyId=key_id)), DECRYPTIONS)
    equal(statistics("NumberOfDecryptCalls", EU, KeyId=key_id), [], "in another Region")
    equal(statistics("NumberOfDecryptCalls", US, STRANGER, KeyId=key_id), [], "in another account")
    equal(statistics("CPUUtilization", InstanceId="i-1"), [], "an unknown metric")


@claim
def metric_data_has_the_values_of_several_metrics():
    def query(name, metric):
        metric = {"Namespace": "AWS/KMS", "MetricName": metric, "Dimensions": dimensions(KeyId=used_key())}
        return {"Id": name, "MetricStat": {"Metric": metric, "Period": 60, "Stat": "Sum"}}

    pages = (
        watch()
        .get_paginator("get_metric_data")
        .paginate(
            MetricDataQueries=[query("e", "NumberOfEncryptRequests"), query("d", "NumberOfDecryptCalls")],
            StartTime=now() - HOUR,
            EndTime=now() + HOUR,
            MaxDatapoints=1,
        )
    )
    sums = {"e": 0, "d": 0}
    for page in pages:
        for result in page["MetricDataResults"]:
            equal(len(result["Timestamps"]), len(result["Values"]))
            sums[result["Id"]] += sum(result["Values"])
    equal(sums, {"e": ENCRYPTIONS, "d": DECRYPTIONS})


@claim
def metrics_are_listed():
    pages = watch().get_paginator("list_metrics").paginate(Namespace="AWS/KMS", Dimensions=dimensions(KeyId=used_key()))
    equal(
        [metric for page in pages for metric in page["Metrics"]],
        [
            {"Namespace": "AWS/KMS", "MetricName": name, "Dimensions": dimensions(KeyId=used_key())}
            for name in ("NumberOfDecryptCalls", "NumberOfEncryptRequests")
        ],
    )


@claim
def the_time_until_imported_material_expires_is_reported():
    us = clients(ENDPOINT)[US]
    key_id = create(us, Origin="EXTERNAL")
    valid_to = now().replace(microsecond=0) + 10 * HOUR
    import_material(
        us, key_id, "SYMMETRIC_DEFAULT", os.urandom(32), ExpirationModel="KEY_MATERIAL_EXPIRES", ValidTo=valid_to
    )
    seconds = statistics("SecondsUntilKeyMaterialExpiration", statistic="Minimum", KeyId=key_id)
    holds(seconds and 35_900 <= seconds[-1] <= 36_060, f"{seconds}")


@claim
def invalid_requests_have_the_errors_of_cloudwatch():
    call = functools.partial(
        watch().get_metric_statistics, Namespace="AWS/KMS", MetricName="SuccessfulRequest", Statistics=["Sum"]
    )
    message = (
        "You have requested up to 2,880 datapoints, which exceeds the limit of 1,440. You may reduce the datapoints "
        "requested by increasing Period, or decreasing the time range."
    )
    end = now().replace(second=0, microsecond=0)
    refused("InvalidParameterCombination", message, call, StartTime=end - 48 * HOUR, EndTime=end, Period=60)
    message = "The parameter StartTime must not equal parameter EndTime."
    refused("InvalidParameterValue", message, call, StartTime=end, EndTime=end, Period=60)
    refused("InvalidAction", None, watch().describe_alarms)


@claim
def a_principal_needs_the_action():
    message = (
        f"User: {ALICE.arn} is not authorized to perform: cloudwatch:ListMetrics because no identity-based policy "
        "allows the cloudwatch:ListMetrics action"
    )
    try:
        watch(principal=ALICE).list_metrics()
        fail("Alice may list metrics")
    except ClientError as error:
        equal((error.response["Error"]["Code"], error.response["Error"]["Message"]), ("AccessDenied", message))


@claim
def the_commands_of_guides_work():
    if IS_OLDER:
        return
    start, end = (time.strftime("%Y-%m-%dT%H:%M:%SZ") for time in (now() - HOUR, now() + HOUR))
    found = aws(
        *("get-metric-statistics", "--namespace", "AWS/KMS", "--metric-name", "NumberOfDecryptCalls"),
        *("--dimensions", f"Name=KeyId,Value={used_key()}", "--start-time", start, "--end-time", end),
        *("--period", "3600", "--statistics", "Sum", "--query", "sum(Datapoints[].Sum)"),
    )
    equal(float(found), DECRYPTIONS)


def aws(*arguments):
    """Returns the output of the installed AWS CLI."""
    environment = os.environ | {
        "AWS_ENDPOINT_URL": ENDPOINT,
        "AWS_ACCESS_KEY_ID": ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        "AWS_DEFAULT_REGION": US,
        "AWS_PAGER": "",
    }
    command = [Path(sys.executable).with_name("aws"), "cloudwatch", *arguments]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout


@claim
def an_older_boto3_gets_the_same():
    if IS_OLDER:
        return
    paths = [str(OLDER), os.environ.get("PYTHONPATH", "")]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(paths)}
    command = [sys.executable, "-m", "acceptance.cloudwatch", ENDPOINT]
    equal(subprocess.run(command, env=environment).returncode, 0, "with the older boto3")


sys.exit(run(f"CloudWatch with botocore {botocore.__version__}"))
