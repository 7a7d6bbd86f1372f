"""Runs the README's tour against one endpoint of a cluster from `meridian init`: `python -m tour MERIDIAN`.

The endpoint belongs to a Region that the tour does not kill, and forwards everything. IDs and times differ from those
on the page, so only exit codes and plaintexts are compared.
"""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from harness.alone import alone
from harness.checks import about, claim, equal, holds, run
from harness.installed import API_PORT, Installed
from harness.page import FAILED, SEPARATOR, steps
from harness.regions import AP, EU, US

PAGE = Path(__file__).resolve().parents[2] / "README.md"
HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
# Far more than the commands need, also on a busy machine.
TOUR_SECONDS = 600
# Takes the place of the commands that only a development cluster has. `audit reconcile` reads files.
PRELUDE = """
set -o pipefail
meridian() {
  case "$1 $2" in
    "dev env") ;;
    "chaos kill") kill -9 "$FIRST_NODE" ;;
    "chaos restart")
      "$BINARY" node --config "$CLUSTER/$3/node.toml" 2>>node.log >&2 &
      until meridian status >/dev/null 2>&1; do sleep 0.2; done ;;
    "audit reconcile") "$BINARY" "$@" --data-dir "$CLUSTER" ;;
    *) "$BINARY" "$@" --cluster "$CLUSTER/cluster.toml" ;;
  esac
}
"""


def environment(cluster: Installed) -> dict[str, str]:
    access_key, secret_key = cluster.credentials()
    return {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": cluster.work.name,
        "BINARY": str(Path(cluster.binary).absolute()),
        "CLUSTER": str(cluster.directory),
        "FIRST_NODE": str(cluster.nodes[US].pid),
        "AWS_ENDPOINT_URL": f"https://{HOSTS[AP]}:{API_PORT}",
        "AWS_CA_BUNDLE": str(cluster.authority),
        "AWS_DEFAULT_REGION": US,
        "AWS_ACCESS_KEY_ID": access_key,
        "AWS_SECRET_ACCESS_KEY": secret_key,
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@claim
def the_tour_works_through_one_endpoint() -> None:
    tour = [step for step in steps(PAGE, "Tour") if not step.is_block]
    with Installed(sys.argv[1], HOSTS) as cluster:
        for region in HOSTS:
            cluster.configure(region, 'api.forward = "all"')
            # The tour names the administrator by the access key of a development cluster.
            file = cluster.directory / region / "principals.toml"
            file.write_text(re.sub(r'access_key = ".*"', 'access_key = "meridian"', file.read_text()))
        cluster.start(*HOSTS)
        script = PRELUDE + "".join(f"{step.script()}[ $? = 0 ] || printf {shlex.quote(FAILED)}\n" for step in tour)
        options = {"cwd": cluster.work.name, "env": environment(cluster), "timeout": TOUR_SECONDS, "text": True}
        printed = subprocess.run(["bash", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options)
    for step, output in zip(tour, printed.stdout.split(SEPARATOR)[1:], strict=True):
        with about(f"{step.command}\n{output}"):
            shown = "\n".join(step.output)
            error = re.search(r"^(An error occurred \(\w+\)|meridian: .*)", shown, re.MULTILINE)
            equal(FAILED in output, error is not None, "whether the command fails")
            if error or "--query Plaintext" in step.command:
                holds((error[0] if error else shown) in output, f"the page shows {shown}")


if __name__ == "__main__":
    alone("tour")
    sys.exit(run(f"the tour, {sys.argv[1]}"))
