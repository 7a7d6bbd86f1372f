"""Runs the pages that are written for a development cluster: `python -m acceptance.runbooks MERIDIAN`.

Each page gets a new cluster, because most of them begin with a failure.
"""

import os
import sys
from pathlib import Path

from harness.alone import alone
from harness.checks import claim, equal, run
from harness.cluster import Cluster
from harness.page import follow, sections
from harness.regions import client

ROOT = Path(__file__).resolve().parents[2]
RUNBOOKS = ("members.md", "majority.md", "drills.md", "backups.md", "lost-data.md")
# The sections whose commands do not run here, each with the reason. All other sections of a page run.
NOT_RUN = {
    "access.md": {
        "Why is this denied?": "its output needs a user and a policy that the page does not create",
        "Roles for pods and CI jobs": "it needs an identity provider",
        "Trust service account tokens": "`tools` and `kubelet` run it",
        "Give a service account a role": "`tools` and `kubelet` run it",
        "Unlock a key": "it is for an installed cluster; theft.md has the same command",
    },
    "backups.md": {
        "Copy backups and archives to a bucket": "`tools` runs it",
        "Restore from the bucket": "`tools` runs it",
    },
    "theft.md": {
        "An operator's certificate": "it is for an installed cluster",
        "A Region's certificate": "it is for an installed cluster",
    },
}
# The default of the commands on the pages.
PORT = 8700
# Far more than the commands of a page need, also on a busy machine.
PAGE_SECONDS = 300
# A script can kill the primary Region before the replica is ready. A reader takes longer, so the page does not wait.
AWAIT_REPLICA = """
meridian() {
  if [ "$1 $2" = "chaos kill" ]; then
    until command meridian keys describe "$KEY" | grep -q 'eu-west-1.*READY'; do sleep 0.2; done
  fi
  command meridian "$@"
}
"""


def follow_on(cluster: Cluster, page: Path, *headings: str, prelude: str = "") -> None:
    print(f"   {page.name}", flush=True)
    tools = [Path(sys.executable).parent, Path(BINARY).absolute().parent, os.environ["PATH"]]
    work = cluster.work.name
    Path(work, "prelude.sh").write_text(prelude)
    environment = {"PATH": ":".join(map(str, tools)), "HOME": work, "TMPDIR": work, "BASH_ENV": "prelude.sh"}
    follow(page, work, environment, PAGE_SECONDS, *headings, talkative=True)


def follow_on_new_cluster(page: Path, *headings: str, prelude: str = "") -> Cluster:
    """Follows these sections of a page; by default all that `NOT_RUN` does not name.

    Returns the stopped cluster, whose data stays as long as that object.
    """
    headings = headings or sections(page, without=NOT_RUN.get(page.name, ()))
    with Cluster(BINARY, base=PORT) as cluster:
        follow_on(cluster, page, *headings, prelude=prelude)
    return cluster


@claim
def the_readme_prints_what_it_shows_beside_the_demo() -> None:
    with Cluster(BINARY, "--demo", base=PORT) as cluster:
        for section in ("Run three Regions", "Drill a failover with the promote RPC"):
            follow_on(cluster, ROOT / "README.md", section)


@claim
def accounts_are_separate_until_a_key_is_shared() -> None:
    follow_on_new_cluster(ROOT / "docs/access.md")


@claim
def grpcurl_and_python_fail_a_key_over_and_back() -> None:
    follow_on_new_cluster(ROOT / "docs/failover.md", "Fail over by RPC", prelude=f"PROTO='{ROOT}/proto'{AWAIT_REPLICA}")


@claim
def no_command_of_a_runbook_fails() -> None:
    for name in RUNBOOKS:
        follow_on_new_cluster(ROOT / "docs" / name)


@claim
def a_compromised_key_works_again_after_its_runbook_and_a_restart_of_every_node() -> None:
    stopped = follow_on_new_cluster(ROOT / "docs/theft.md")
    with Cluster(BINARY, base=PORT, data=f"{stopped.work.name}/data") as cluster:
        home = client(cluster.endpoint, "us-east-1")
        (key,) = home.list_keys()["Keys"]
        blob = home.encrypt(KeyId=key["KeyId"], Plaintext=b"card")["CiphertextBlob"]
        equal(client(cluster.endpoint, "eu-west-1").decrypt(CiphertextBlob=blob)["Plaintext"], b"card")
        equal(home.list_grants(KeyId=key["KeyId"])["Grants"], [])


if __name__ == "__main__":
    alone("acceptance.runbooks")
    BINARY = sys.argv[1]
    sys.exit(run(f"the runbooks, {BINARY}"))
