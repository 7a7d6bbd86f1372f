"""The first archiving does not write beneath the mount point of an absent share, on a cluster from `meridian init`.

Usage: `python -m acceptance.absent_share MERIDIAN`. Its mounts are in a namespace of its own.
"""

import subprocess
import sys
from pathlib import Path

from harness.alone import alone
from harness.checks import claim, equal, holds, run
from harness.company import HOSTS, Company
from harness.installed import Installed
from harness.regions import US, create


def mount(folder):
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", folder], check=True)


def unmount(folder):
    subprocess.run(["umount", "--lazy", folder], check=True)


def archive(folder):
    create(company.admin[US])
    return company.command("audit", "archive", f"--to={folder}", "--keep-days=0")


def takes_records_only_while_mounted(folder):
    refused = archive(folder)
    holds(refused.returncode == 1 and "not mounted" in refused.stderr, refused.stderr)
    equal(list(folder.iterdir()), [])

    mount(folder)
    try:
        equal(archive(folder).returncode, 0)
        holds(any(folder.rglob("*.zst")), "the share has the records")
    finally:
        unmount(folder)


@claim
def a_share_of_fstab_that_was_never_mounted():
    (declared := Path(cluster.work.name, "declared")).mkdir()
    fstab = company.write("fstab", f"tmpfs {declared} tmpfs nofail 0 0\n")
    subprocess.run(["mount", "--bind", fstab, "/etc/fstab"], check=True)
    takes_records_only_while_mounted(declared)


@claim
def a_share_that_was_mounted_by_hand_and_is_gone():
    unmount(configured)
    takes_records_only_while_mounted(configured)


if __name__ == "__main__":
    alone("acceptance.absent_share")
    with Installed(str(Path(sys.argv[1]).absolute()), {US: HOSTS[US]}) as cluster:
        company = Company(cluster)
        (configured := Path(cluster.work.name, "configured")).mkdir()
        mount(configured)
        cluster.configure(US, f'[audit]\narchive_to = "{configured}"\nkeep_days = 30')
        cluster.start(US)
        sys.exit(run(f"an absent share takes no records, {sys.argv[1]}"))
