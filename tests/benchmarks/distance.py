"""Clusters from `meridian init` between continents: `python -m benchmarks.distance MERIDIAN`. Prints its figures."""

import json
import shutil
import signal
import statistics
import subprocess
import sys
import time

from harness.alone import alone
from harness.checks import claim, equal, run
from harness.cluster import output_of
from harness.continents import HOSTS, Continents, Links
from harness.load import for_each
from harness.regions import AP, EU, US

# The Regions of the README.
REAL = Links(us_eu=70, eu_ap=170, us_ap=220, jitter=0.1, loss=0.01)
WORST = Links(us_eu=350, eu_ap=350, us_ap=350, jitter=0.1, loss=0.01)
EVEN = Links(us_eu=100, eu_ap=100, us_ap=100)


def drill(cluster: Continents, lost: str, *arguments: str) -> None:
    """Runs a drill, and does to the Region `lost` what it asks for."""
    principal = ["--principal", str(cluster.directory / "principal-drills.pem")]
    command = [cluster.binary, "drill", *arguments, *principal, "--patience", "2m", "--yes", "--cluster", cluster.file]
    printed = ""
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=cluster.work.name
    ) as running:
        for line in running.stdout or ():
            printed += line
            if "kill its node" in line:
                cluster.stop(lost, signal.SIGKILL)
                if arguments[0] == "restore":
                    shutil.rmtree(cluster.directory / lost / "data")
            elif "start its node" in line:
                cluster.launch(lost)
    equal(running.returncode, 0, printed)


def drills_pass(links: Links) -> None:
    with Continents(sys.argv[1], links, EU) as cluster:
        cluster.start(*HOSTS)
        key, policy = cluster.replicated_key(), cluster.directory / "drills.json"
        policy.write_text(
            json.dumps({"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}})
        )
        output_of(cluster.binary, "certificates", "principal", str(cluster.directory), "drills")
        cluster.run("identity", "user", "create", "drills", "--certificate", "spiffe://continents/principal/drills")
        cluster.run("identity", "policy", "put", "drills", "keys", "--document", str(policy))
        drill(cluster, "", "rotation", "--key", key)
        drill(cluster, US, "region-loss", "--key", key, "--from", US, "--to", EU)
        drill(cluster, AP, "restore", "--key", key, "--region", AP)
        cluster.run("status")


@claim
def the_drills_pass_at_70_170_and_220_ms_with_jitter_and_lost_packets() -> None:
    drills_pass(REAL)


@claim
def the_drills_pass_at_350_ms_with_jitter_and_lost_packets() -> None:
    drills_pass(WORST)


@claim
def no_create_key_of_256_clients_fails_at_a_follower() -> None:
    with Continents(sys.argv[1], EVEN, EU) as cluster:
        cluster.start(*HOSTS)
        equal(cluster.leader(), US)
        started = time.monotonic()
        answers = for_each(cluster, EU, range(4000), lambda it, _: it.send("CreateKey", {"MultiRegion": True}), 256)
        print(f"        {len(answers) / (time.monotonic() - started):.0f} keys a second")
        equal([answer for answer in answers if answer.status != 200], [])


@claim
def a_key_gets_a_new_primary_region_after_the_leader_is_killed() -> None:
    for options in (("--latency", "50"), ()):
        with Continents(sys.argv[1], EVEN, EU, *options) as cluster:
            cluster.start(*HOSTS)
            seconds = []
            for _ in range(5):
                lost = cluster.leader()
                key, started = cluster.replicated_key(lost), time.monotonic()
                cluster.stop(lost, signal.SIGKILL)
                cluster.run("promote", key, "--to", US if lost == EU else EU, "--yes")
                seconds.append(time.monotonic() - started)
                cluster.start(lost)
            print(
                f"        init {' '.join(options)}: median {statistics.median(seconds):.2f} s, max {max(seconds):.2f} s"
            )


if __name__ == "__main__":
    alone("benchmarks.distance")
    sys.exit(run(f"between continents, {sys.argv[1]}"))
