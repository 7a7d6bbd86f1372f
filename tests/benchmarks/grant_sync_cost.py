"""CPU time of `meridian keys sync` for one new grant among many.

Usage: `python -m benchmarks.grant_sync_cost MERIDIAN [GRANTS] [EARLIER_MERIDIAN]`.

One user has a grant for each tenant, in two Regions. The time is that of all nodes and the command. With a second
binary, the script measures both and prints their ratio.
"""

import json
import statistics
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness.agent import clean_environment
from harness.alone import alone
from harness.checks import equal
from harness.installed import Installed
from harness.regions import ACCOUNT, AP, EU, US, create, replicate

from .readiness_cost import cpu_seconds

HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
GRANTS = 50_000
RUNS = 3
TARGET_RATIO = 0.1
DEADLINE_SECONDS = 1_800


def grant(kms: Any, key: str, tenant: int) -> None:
    kms.create_grant(
        KeyId=key,
        GranteePrincipal=f"arn:aws:iam::{ACCOUNT}:user/tenants",
        Operations=["Encrypt", "Decrypt"],
        Constraints={"EncryptionContextSubset": {"tenant": str(tenant)}},
    )


def sync(cluster: Installed, key: str, steps: int) -> float:
    """Copies the grants, checks the number of calls, and returns the CPU time."""
    command = [cluster.binary, "keys", "sync", key, "--from", US, "--only", "grants", "--yes", "--output", "json"]
    environment = clean_environment(AWS_CONFIG_FILE=str(cluster.directory / "aws.config"))

    before = cpu_seconds(cluster)
    output = subprocess.check_output([*command, "--cluster", cluster.file], env=environment, timeout=DEADLINE_SECONDS)
    seconds = cpu_seconds(cluster) - before

    equal(sum(len(change["steps"]) for change in json.loads(output)["plan"]["changes"]), steps)
    return seconds


def measure(binary: str, count: int) -> float:
    """Prints the CPU times of one binary, and returns that of one copy."""
    with Installed(str(Path(binary).absolute()), HOSTS) as cluster, ThreadPoolExecutor(16) as pool:
        cluster.start(*HOSTS)
        cluster.run("identity", "user", "create", "tenants")
        home = cluster.kms(US)
        key = create(home, MultiRegion=True)
        replicate(home, cluster.kms(EU), key)

        # The last runs reach the quota of grants.
        first = count - RUNS
        list(pool.map(lambda tenant: grant(home, key, tenant), range(first)))
        filling = sync(cluster, key, first)

        times = []
        for tenant in range(first, count):
            grant(home, key, tenant)
            times.append(sync(cluster, key, 1))
        one = statistics.median(times)
        idle = sync(cluster, key, 0)

    print(f"{binary}, {count} grants: all {filling:.1f} s, one {one:.2f} s, none {idle:.2f} s of CPU", flush=True)
    return one


if __name__ == "__main__":
    alone("benchmarks.grant_sync_cost")
    grants = int(sys.argv[2]) if len(sys.argv) > 2 else GRANTS
    present = measure(sys.argv[1], grants)
    if len(sys.argv) > 3:
        ratio = present / measure(sys.argv[3], grants)
        print(f"one grant: {ratio:.3f} of the earlier time (target: {TARGET_RATIO} of version 0.5.0, for {GRANTS})")
