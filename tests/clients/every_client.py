"""Runs every client script against a development cluster: `python -m every_client MERIDIAN [SCRIPT...]`.

Ends at the first script that fails. `MERIDIAN_RECORDINGS` is the directory for recording all answers.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

from harness.cluster import Cluster
from harness.regions import PRINCIPALS

# Longest time until the development cluster reports ready, according to its own measurement.
READY_MILLISECONDS_MAX = 3_000

# Each script with its arguments. ENDPOINT and MERIDIAN are replaced.
SCRIPTS = {
    "conformance": ["board", "ENDPOINT"],
    "boto3_walk": ["ENDPOINT"],
    "every_operation": ["ENDPOINT"],
    "independent_verification": ["ENDPOINT"],
    "aws_cli_walk": ["ENDPOINT"],
    "cloudtrail": ["ENDPOINT"],
    "cloudwatch": ["ENDPOINT"],
    "encryption_sdk": ["ENDPOINT"],
    "s3_encryption_client": ["ENDPOINT"],
    "dynamodb_encryption_client": ["ENDPOINT"],
    "mongodb_encryption": ["ENDPOINT"],
    # Scripts that run their own clusters, with days that last a second.
    "limits": ["MERIDIAN"],
    # Runs its own cluster, with its own principals.
    "access_examples": ["MERIDIAN"],
    "assumed_role": ["MERIDIAN"],
    "iam": ["MERIDIAN"],
    "iam_access": ["MERIDIAN"],
    "web_identity": ["MERIDIAN"],
    "key_spec_matrix": ["MERIDIAN"],
    # Runs a cluster that trusts the root of simulated enclaves.
    "attested_calls": ["MERIDIAN"],
    # Runs the commands of docs/s3.md with SeaweedFS and rclone.
    "encrypted_buckets": ["MERIDIAN"],
    # Runs the README's tour, docs/accounts.md and the runbooks, each with a cluster of its own.
    "runbooks": ["MERIDIAN"],
    # Checks the dashboard and alert rules in deploy/ with promtool.
    "operations_files": ["MERIDIAN"],
    # Evaluates the alert rules on the metrics of a cluster with faults.
    "alerts": ["MERIDIAN"],
    # Runs the examples of docs/proxies.md with HAProxy and nginx.
    "proxies": ["MERIDIAN"],
    # Runs docs/tour.md against one endpoint of an installed cluster.
    "tour": ["MERIDIAN"],
    # Runs the failover recipes of docs/applications.md against an installed cluster with a frozen Region.
    "applications": ["MERIDIAN"],
    # Follows docs/aws-services.md on an installed cluster, and calls its external key store as AWS KMS does.
    "xks": ["MERIDIAN"],
    # Runs the recipes of docs/migration.md with two installed clusters and SoftHSM.
    "migration": ["MERIDIAN"],
    # Compares docs/principals.md with what a node accepts.
    "principals_file": ["MERIDIAN"],
}


def arguments(script, cluster):
    known = {"ENDPOINT": cluster.endpoint, "MERIDIAN": cluster.binary}
    given = [known.get(argument, argument) for argument in SCRIPTS[script]]
    if script == "conformance":
        # The directory with the newest model, and the file for the results of the conformance requests.
        given = ["--model", os.environ["MERIDIAN_MODEL"], *given] if "MERIDIAN_MODEL" in os.environ else given
        recordings = os.environ.get("MERIDIAN_RECORDINGS")
        given += ["--result", str(Path(recordings) / "board.json")] if recordings else []
    return given


def main():
    binary, *chosen = sys.argv[1:]
    with Cluster(binary, principals=PRINCIPALS) as cluster:
        print(f"ready in {cluster.ready_milliseconds} ms")
        if cluster.ready_milliseconds > READY_MILLISECONDS_MAX:
            print("that is too slow")
            return 1
        for script in chosen or SCRIPTS:
            print(f"\n-- {script}", flush=True)
            started = time.monotonic()
            code = subprocess.run([sys.executable, "-m", script, *arguments(script, cluster)]).returncode
            print(f"-- {script}: {time.monotonic() - started:.0f} s", flush=True)
            if code != 0:
                return code
    return 0


if __name__ == "__main__":
    sys.exit(main())
