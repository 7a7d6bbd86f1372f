"""Runs `docs/quick-start.md` against one endpoint of a cluster from `meridian init`.

Usage: `python -m acceptance.tour MERIDIAN`.

The endpoint belongs to a Region that the page does not kill, and forwards everything.
"""

import os
import re
import sys
from pathlib import Path

from harness.alone import alone
from harness.checks import claim, run
from harness.installed import API_PORT, Installed
from harness.regions import AP, EU, US
from harness.tour import follow_tour

HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
# Takes the place of the commands that only a development cluster has.
PRELUDE = """
set -o pipefail
meridian() {
  case "$1 $2" in
    "dev env") ;;
    "chaos kill") kill -9 "$FIRST_NODE" ;;
    "chaos restart")
      "$BINARY" node --config "$CLUSTER/$3/node.toml" 2>>node.log >&2 &
      until meridian status >/dev/null 2>&1; do sleep 0.2; done ;;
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
    with Installed(sys.argv[1], HOSTS) as cluster:
        for region in HOSTS:
            cluster.configure(region, 'api.forward = "all"')
            # The tour names the administrator by the access key of a development cluster.
            file = cluster.directory / region / "principals.toml"
            file.write_text(re.sub(r'access_key = ".*"', 'access_key = "meridian"', file.read_text()))
        cluster.start(*HOSTS)
        follow_tour(PRELUDE, cluster.work.name, environment(cluster))


if __name__ == "__main__":
    alone("acceptance.tour")
    sys.exit(run(f"the tour, {sys.argv[1]}"))
