"""Runs the scripts of `clients` and `acceptance`: `python -m run_scripts MERIDIAN [--long | SCRIPT...]`.

By default it runs all scripts except those in `LONG`. With `--long` it runs only those in `LONG`.

Scripts often wait, so one more runs than there are cores. Those that share a development cluster run in turn. No script
begins after one has failed. `MERIDIAN_RECORDINGS` is the directory for recording all answers.
"""

import os
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.cluster import Cluster
from harness.regions import PRINCIPALS

# Scripts that depend on timeouts of a second or two, or on many RSA keys within a request's timeout. They run last,
# with the machine to themselves.
TIMED = {"acceptance.agent", "acceptance.applications", "acceptance.key_spec_matrix", "acceptance.scenarios"}
# Scripts that follow the manual's pages or test operators' commands. They are slow, and the step conformance needs no
# answers from them.
LONG = {
    "acceptance.agent_checks",
    "acceptance.applications",
    "acceptance.drills",
    "acceptance.emulators",
    "acceptance.grant_sync",
    "acceptance.key_sets",
    "acceptance.migration",
    "acceptance.readiness",
    "acceptance.readiness_company",
    "acceptance.readiness_harm",
    "acceptance.readiness_seeds",
    "acceptance.readiness_summaries",
    "acceptance.readiness_trust",
    "acceptance.runbooks",
    "acceptance.scenarios",
    "acceptance.tour",
}
# A node generates key pairs at this nice value, and the scripts of the shared cluster need many. Other scripts get the
# same value, or they would slow an RSA key down until its request times out.
NICE = 5
PRINTING = threading.Lock()

# Each script with its arguments. ENDPOINT and MERIDIAN are replaced.
SCRIPTS = {
    "clients.conformance": ["board", "ENDPOINT"],
    "clients.boto3_walk": ["ENDPOINT"],
    "clients.every_operation": ["ENDPOINT"],
    "clients.independent_verification": ["ENDPOINT"],
    "clients.aws_cli_walk": ["ENDPOINT"],
    "acceptance.cloudtrail": ["ENDPOINT"],
    "acceptance.cloudwatch": ["ENDPOINT"],
    "acceptance.tagging": ["ENDPOINT"],
    "clients.encryption_sdk": ["ENDPOINT"],
    "clients.s3_encryption_client": ["ENDPOINT"],
    "clients.dynamodb_encryption_client": ["ENDPOINT"],
    "clients.mongodb_encryption": ["ENDPOINT"],
    # Scripts that run their own clusters, with days that last a second.
    "acceptance.limits": ["MERIDIAN"],
    # Runs its own cluster, with its own principals.
    "acceptance.access_examples": ["MERIDIAN"],
    "acceptance.assumed_role": ["MERIDIAN"],
    "acceptance.user_sessions": ["MERIDIAN"],
    "acceptance.iam": ["MERIDIAN"],
    "acceptance.iam_access": ["MERIDIAN"],
    "acceptance.web_identity": ["MERIDIAN"],
    "acceptance.key_spec_matrix": ["MERIDIAN"],
    # Runs a cluster that trusts the root of simulated enclaves.
    "acceptance.attested_calls": ["MERIDIAN"],
    # Runs the commands of examples/s3.md with SeaweedFS and rclone.
    "clients.encrypted_buckets": ["MERIDIAN"],
    # Runs the README, docs/access.md#several-accounts and the runbooks, each with a cluster of its own.
    "acceptance.runbooks": ["MERIDIAN"],
    # Checks the dashboard and alert rules in deploy/ with promtool.
    "acceptance.operations_files": ["MERIDIAN"],
    # Evaluates the alert rules on the metrics of a cluster with faults.
    "acceptance.alerts": ["MERIDIAN"],
    # Runs the examples of docs/proxies.md with HAProxy and nginx.
    "acceptance.proxies": ["MERIDIAN"],
    # Runs docs/quick-start.md against one endpoint of an installed cluster.
    "acceptance.tour": ["MERIDIAN"],
    # Runs the failover recipes of docs/applications.md against an installed cluster with a frozen Region.
    "acceptance.applications": ["MERIDIAN"],
    # Runs docs/chaos.md, and programs against the built-in scenarios.
    "acceptance.scenarios": ["MERIDIAN"],
    # Runs the recipes of docs/dev.md and docs/pytest.md, and the pytest plugin.
    "acceptance.emulators": ["MERIDIAN"],
    # Runs unchanged clients behind `meridian agent`, against an installed cluster that loses a Region.
    "acceptance.agent": ["MERIDIAN"],
    # The agent's rules, checks and credentials, for programs with narrow permissions.
    "acceptance.agent_checks": ["MERIDIAN"],
    # Compares `meridian readiness` with real calls: for each cause, for different files, and for drawn policies.
    "acceptance.readiness": ["MERIDIAN"],
    "acceptance.readiness_harm": ["MERIDIAN"],
    "acceptance.readiness_trust": ["MERIDIAN"],
    "acceptance.readiness_seeds": ["MERIDIAN"],
    "acceptance.readiness_summaries": ["MERIDIAN"],
    # Compares a company's forecast with a real kill, and runs the printed repairs.
    "acceptance.readiness_company": ["MERIDIAN"],
    # Archives audit records while the share is not mounted.
    "acceptance.absent_share": ["MERIDIAN"],
    # Compares, copies and replicates the properties of keys.
    "acceptance.key_sets": ["MERIDIAN"],
    # Copies grants and repeats revocations, also after outages.
    "acceptance.grant_sync": ["MERIDIAN"],
    # Disables a key while Regions are dead, frozen or restored.
    "acceptance.disable_everywhere": ["MERIDIAN"],
    # Drills an installed cluster with commands, probes and four applications, and reads the evidence of a failover.
    "acceptance.drills": ["MERIDIAN"],
    # Stale Regions, names of missing principals, shared issuers, and certificates with equal serial numbers.
    "acceptance.ended_access": ["MERIDIAN"],
    # Unlocks keys, announces deletions, lists operators, and keeps secrets out of records and core dumps.
    "acceptance.custody": ["MERIDIAN"],
    # Sets up the external key store of docs/integrations.md on an installed cluster, and calls it as AWS KMS does.
    "acceptance.xks": ["MERIDIAN"],
    # Runs the recipes of docs/migration.md with two installed clusters and SoftHSM.
    "acceptance.migration": ["MERIDIAN"],
    # Compares docs/configuration.md#principalstoml with what a node accepts.
    "acceptance.principals_file": ["MERIDIAN"],
}


def arguments(script, known):
    given = [known.get(argument, argument) for argument in SCRIPTS[script]]
    if script == "clients.conformance":
        # The directory with the newest model, and the file for the results of the conformance requests.
        given = ["--model", os.environ["MERIDIAN_MODEL"], *given] if "MERIDIAN_MODEL" in os.environ else given
        recordings = os.environ.get("MERIDIAN_RECORDINGS")
        given += ["--result", str(Path(recordings) / "board.json")] if recordings else []
    return given


def run_in_turn(scripts, known, failed, nice=0):
    """Runs scripts one after the other, until any script has failed. Prints each one's output when it has ended."""
    for script in scripts:
        if failed:
            return
        started = time.monotonic()
        command = ["nice", "-n", str(nice), sys.executable, "-m", script, *arguments(script, known)]
        # A pipe would stay open as long as any process that the script has started.
        with tempfile.TemporaryFile() as output:
            code = subprocess.run(command, stdout=output, stderr=subprocess.STDOUT).returncode
            output.seek(0)
            text = output.read().decode(errors="replace")
        with PRINTING:
            print(f"\n-- {script}\n{text}-- {script}: {time.monotonic() - started:.0f} s", flush=True)
        if code != 0:
            failed.append(script)


def run_on_shared_cluster(scripts, binary, failed):
    """Stops the cluster after its last script, because even an idle one takes processor time from the others."""
    if not scripts:
        return
    with Cluster(binary, principals=PRINCIPALS) as cluster:
        print(f"ready in {cluster.ready_milliseconds} ms", flush=True)
        run_in_turn(scripts, {"ENDPOINT": cluster.endpoint}, failed)


def select(words: list[str]) -> list[str]:
    """Returns the scripts that the command line asks for."""
    if words == ["--long"]:
        return [script for script in SCRIPTS if script in LONG]
    return words or [script for script in SCRIPTS if script not in LONG]


def main():
    binary, *words = sys.argv[1:]
    scripts, failed = select(words), []
    shared = [script for script in scripts if "ENDPOINT" in SCRIPTS[script]]
    own = [script for script in scripts if script not in shared and script not in TIMED]
    known = {"MERIDIAN": binary}

    with ThreadPoolExecutor(len(os.sched_getaffinity(0)) + 1) as pool:
        runs = [pool.submit(run_on_shared_cluster, shared, binary, failed)]
        runs += [pool.submit(run_in_turn, [script], known, failed, NICE) for script in own]
        for run in runs:
            run.result()
    run_in_turn([script for script in scripts if script in TIMED], known, failed)

    if failed:
        print(f"FAILED  {', '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
