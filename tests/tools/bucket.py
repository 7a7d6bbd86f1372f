"""docs/sizing.md: backups and audit archives go to an S3 server with rclone, and come back."""

import json
import re
import shlex
import shutil
import socket
import subprocess
from pathlib import Path

from harness.checks import equal, eventually, holds
from harness.cluster import output_of
from harness.installed import Installed
from harness.page import blocks
from harness.regions import US, create
from packages.tools import ROOT, call

from .shell import HOSTS, Page, server

PAGE = ROOT / "docs/sizing.md"
ADDRESS = ("127.0.0.1", 21700)
BACKUPS = Path("/var/backups/meridian")
ARCHIVE = Path("/var/archive/meridian")


def is_listening() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(ADDRESS) == 0


def copy_as_the_unit_does(folder: Path) -> None:
    [command] = re.findall(r"^ExecStart=/usr/bin/(.*)", (ROOT / "deploy/meridian-bucket@.service").read_text(), re.M)
    call(*shlex.split(command.replace("%f", str(folder)).replace("${CREDENTIALS_DIRECTORY}", ".")))


def run(binary: Path, _prefix: Path) -> None:
    # This part has mounts of its own, so the page's paths hide nothing from the machine.
    subprocess.run(["mount", "-t", "tmpfs", "folders", "/var"], check=True)
    for folder in (BACKUPS, ARCHIVE, Path("s3/meridian-prod")):
        folder.mkdir(parents=True)

    [configuration] = [text for text in blocks(PAGE, "ini") if "[bucket]" in text]
    Path("rclone.conf").write_text(configuration.replace("https://s3.example.net", "http://{}:{}".format(*ADDRESS)))
    output_of(str(binary), "backup", "keygen", "--out", "backup-keys")

    page = Page(PAGE)
    s3 = ["rclone", "serve", "s3", "s3", "--addr", "{}:{}".format(*ADDRESS), "--auth-key", "ACCESS_KEY,SECRET_KEY"]
    recipient = ["--backup-recipient", "backup-keys/recipient.pub", "--backup-directory", str(BACKUPS)]
    with server(*s3), Installed(str(binary), {US: HOSTS[US]}, "prod", *recipient) as cluster:
        Path("prod").symlink_to(cluster.directory)
        cluster.start(US)
        eventually("the S3 server listens", is_listening)

        create(cluster.kms(US))
        cluster.run("audit", "archive", "--to", str(ARCHIVE), "--keep-days", "0")
        holds(list(ARCHIVE.rglob("audit-*")), "the archive has a piece of the log")
        (ARCHIVE / "unfinished.part").touch()
        page.follow("Copy backups and archives to a bucket")

        # Each start writes a full backup, so the bucket ends up with files that the folder has dropped.
        for _ in range(3):
            cluster.stop(US)
            cluster.start(US)
            create(cluster.kms(US))
            copy_as_the_unit_does(BACKUPS)

        shutil.rmtree(ARCHIVE)
        page.follow("Restore from the bucket")
        holds(not Path("fetched/archive/unfinished.part").exists(), "temporary files are not copied")
        verify = ["restore", "fetched/backups", "--identity", "backup-keys/identity.key", "--verify", "--output=json"]
        equal(json.loads(output_of(str(binary), *verify))["keys"], 4)
    page.check_complete()
