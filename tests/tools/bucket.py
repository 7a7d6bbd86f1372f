"""docs/backups.md: backups and audit archives go to an S3 server with rclone, and no copy makes the bucket worse."""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from harness.checks import DEADLINE_SECONDS, about, equal, eventually, holds
from harness.cluster import output_of
from harness.evidence import Ciphertext, Grantee
from harness.installed import Installed
from harness.page import blocks
from harness.regions import US
from packages.tools import ROOT, attempt

from .s3_link import Link, Refusal
from .shell import HOSTS, Page, server

PAGE = ROOT / "docs/backups.md"
# `acceptance.runbooks` runs these sections on a development cluster.
RUN_ELSEWHERE = ("Create a recipient", "Back up a Region", "Test a restore")
UNIT = ROOT / "deploy/meridian-bucket@.service"
SCRIPT = "deploy/helm/meridian/files/copy-to-bucket"
SERVER = ("127.0.0.1", 21700)
LINK = ("127.0.0.1", 21701)
BACKUPS = Path("/var/backups/meridian")
ARCHIVE = Path("/var/archive/meridian")
# Where the S3 server stores the objects of the backup folder.
OBJECTS = Path(f"s3/meridian-prod{BACKUPS}")
IDENTITY = ("--identity", "backup-keys/identity.key")


def is_listening() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(SERVER) == 0


def commands_of_the_unit(replacements: dict[str, str]) -> list[list[str]]:
    text = UNIT.read_text()
    for old, new in replacements.items():
        text = text.replace(old, new)
    return [shlex.split(line) for line in re.findall(r"^ExecStart=(.*)", text, re.MULTILINE)]


def check_that_unit_chart_and_page_agree() -> None:
    """Compares the unit with the script, word by word. `packages.chart_templates` checks the rendered CronJob."""

    def words(script: str) -> list[str]:
        return shlex.split(script.replace("\\\n", " ").replace(";", " "), comments=True)

    variables = {"bucket:%f": "$bucket", "%f": "$folder", "%T": "$work"}
    omitted = dict.fromkeys(["/usr/bin/", "/bin/", "--config ${CREDENTIALS_DIRECTORY}/rclone.conf"], "")
    unit = []
    for command in commands_of_the_unit(variables | omitted):
        unit += words(command[2]) if command[:2] == ["sh", "-ec"] else command

    _preparation, commands = (ROOT / SCRIPT).read_text().split(" EXIT\n")
    equal(unit, words(commands), "the commands of the unit and of the script")
    holds(any(SCRIPT in block for block in blocks(PAGE, "sh")), "the page runs the chart's script")


def copy_as_the_unit_does(folder: Path = BACKUPS) -> str | None:
    """Returns the error output of the command that has failed, if any."""
    rclone = os.environ.get("MERIDIAN_RCLONE", "rclone")
    with tempfile.TemporaryDirectory() as work:
        places = {"%f": str(folder), "%T": work, "${CREDENTIALS_DIRECTORY}": ".", "/usr/bin/rclone": rclone}
        for command in commands_of_the_unit(places):
            done = attempt(*command)
            if done.returncode:
                return done.stderr
    return None


def copy(folder: Path = BACKUPS) -> None:
    equal(copy_as_the_unit_does(folder), None, "the error of the copy")


def contents(folder: Path) -> dict[str, bytes]:
    return {str(file.relative_to(folder)): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def newest(kind: str) -> Path:
    return max(BACKUPS.glob(f"*.{kind}"))


class Site:
    """A Region, its link to the bucket, and a ciphertext of each of its keys."""

    def __init__(self, cluster: Installed, link: Link) -> None:
        self.cluster = cluster
        self.link = link
        self.kms = cluster.kms(US)
        self.grantee = Grantee(cluster, US)
        self.ciphertexts = [self.grantee.kept, self.grantee.revoked]

    def create_key(self) -> None:
        self.ciphertexts.append(Ciphertext(self.kms))

    def write_full_backup(self) -> None:
        before = newest("backup")
        self.cluster.stop(US)
        self.cluster.start(US)
        eventually("the start has written a full backup", lambda: newest("backup") != before)
        self.kms = self.cluster.kms(US)

    def check_bucket(self, keys: int) -> None:
        """Checks that no object is damaged or missing, and that they have at least so many keys."""
        report = output_of(self.cluster.binary, "restore", str(OBJECTS), *IDENTITY, "--verify", "--output=json")
        found = json.loads(report)["keys"]
        holds(found >= keys, f"the bucket has {found} of {keys} keys")


def files_are_written_and_pruned_during_a_copy(site: Site) -> None:
    def prune(moment: str, listed: Path, method: str, _path: str) -> None:
        if method == moment and listed.exists():
            site.write_full_backup()
            site.write_full_backup()
            eventually("the listed backup is pruned", lambda: not listed.exists())

    # At the first HEAD the copy has only listed the files. At the first PUT it has read the changes.
    for moment in ("HEAD", "PUT"):
        keys = len(site.ciphertexts)
        site.write_full_backup()
        site.create_key()

        listed = newest("backup")
        with site.link.before_each_request(partial(prune, moment, listed)):
            copy()
        holds(not listed.exists(), f"the copy has sent no {moment}")
        site.check_bucket(keys)

        copy()
        site.check_bucket(keys + 1)


def a_copy_is_cut_off(site: Site) -> None:
    keys = len(site.ciphertexts)
    site.create_key()
    site.write_full_backup()

    for file in (newest("changes"), newest("backup")):
        with site.link.before_each_request(partial(refuse, "PUT", file)):
            holds(copy_as_the_unit_does(), f"the copy has succeeded without {file.name}")
        site.check_bucket(keys)

    copy()
    site.check_bucket(keys + 1)


def refuse(refused_method: str, file: Path, method: str, path: str) -> None:
    if method == refused_method and path.endswith(file.name):
        raise Refusal


def changes_grow_during_every_copy(site: Site) -> None:
    finished = threading.Event()

    def write_steadily() -> None:
        while not finished.wait(0.02):
            site.kms.update_key_description(KeyId=site.grantee.kept.key, Description=os.urandom(8).hex())

    # Only a file of changes has this revocation and the following keys.
    site.grantee.revoke(site.cluster)
    with ThreadPoolExecutor() as pool, site.link.before_each_request(lambda *_: site.create_key()):
        writer = pool.submit(write_steadily)
        try:
            for _ in range(3):
                keys = len(site.ciphertexts)
                copy()
                site.check_bucket(keys)
        finally:
            finished.set()
        writer.result(DEADLINE_SECONDS)

    # The bucket may lack the keys that were created during the last copy.
    del site.ciphertexts[keys:]


def the_folder_goes_back(site: Site) -> None:
    site.cluster.stop(US)
    changes = newest("changes")
    backup = newest("backup")
    before = contents(OBJECTS)
    good = before[changes.name]
    different = good[:-1] + bytes([good[-1] ^ 1])

    for content in (b"", good[:-1], b"\0" + good[1:], different, different + b"later changes"):
        changes.write_bytes(content)
        holds(changes.name in (copy_as_the_unit_does() or ""), "the copy must fail, and name the file")
        holds(contents(OBJECTS) == before, f"a file of {len(content)} bytes has replaced an object of {len(good)}")

    # An object that cannot be read must not count as missing.
    for method in ("HEAD", "GET"):
        with site.link.before_each_request(partial(refuse, method, changes)):
            holds(copy_as_the_unit_does(), f"the copy has succeeded without {method}")
        holds(contents(OBJECTS) == before, f"an object was replaced after a failed {method}")

    backup.write_bytes(b"another backup")
    others = {"other.backup": b"a full backup", "other.changes": good}
    for name, content in others.items():
        (BACKUPS / name).write_bytes(content)
    holds(backup.name in (copy_as_the_unit_does() or ""), "the copy must fail, and name the full backup")
    holds(contents(OBJECTS) == before | others, "the copy must keep both objects, and upload the other files")

    shutil.rmtree(BACKUPS)
    BACKUPS.mkdir()
    copy()
    holds(contents(OBJECTS) == before | others, "an empty folder has changed the bucket")


def check_that_the_script_ignores_meridians_ca(cluster: Installed) -> None:
    """Debian's rclone fails with this variable, which several pages advise."""
    rclone = shutil.which(os.environ.get("MERIDIAN_RCLONE", "rclone"))
    variables = [f"PATH={Path(rclone).parent}:{os.environ['PATH']}", f"AWS_CA_BUNDLE={cluster.authority}"]
    done = attempt("env", *variables, "RCLONE_CONFIG=rclone.conf", SCRIPT, ARCHIVE, f"bucket:{ARCHIVE}")
    equal(done.returncode, 0, done.stderr)


def run(binary: Path, _prefix: Path) -> None:
    check_that_unit_chart_and_page_agree()

    # This part has mounts of its own, so the page's paths hide nothing from the machine.
    subprocess.run(["mount", "-t", "tmpfs", "folders", "/var"], check=True)
    for folder in (BACKUPS, ARCHIVE, Path("s3/meridian-prod")):
        folder.mkdir(parents=True)
    Path("deploy").symlink_to(ROOT / "deploy")

    [configuration] = [text for text in blocks(PAGE, "ini") if "[bucket]" in text]
    Path("rclone.conf").write_text(configuration.replace("https://s3.example.net", "http://{}:{}".format(*LINK)))
    output_of(str(binary), "backup", "keygen", "--out", "backup-keys")

    page = Page(PAGE, RUN_ELSEWHERE)
    s3 = ["rclone", "serve", "s3", "s3", "--addr", "{}:{}".format(*SERVER), "--auth-key", "ACCESS_KEY,SECRET_KEY"]
    recipient = ["--backup-recipient", "backup-keys/recipient.pub", "--backup-directory", str(BACKUPS)]
    install = partial(Installed, str(binary), {US: HOSTS[US]}, "prod", *recipient)
    with server(*s3), Link(LINK, SERVER) as link, install() as cluster:
        Path("prod").symlink_to(cluster.directory)
        shutil.copytree("backup-keys", "prod/backup-keys")
        cluster.start(US)
        eventually("the S3 server listens", is_listening)
        site = Site(cluster, link)

        cluster.run("audit", "archive", "--to", str(ARCHIVE), "--keep-days", "0")
        (ARCHIVE / "unfinished.jsonl.zst.part").touch()
        (BACKUPS / "unfinished.backup.part-00ff00ff00ff").touch()
        page.follow("Copy backups and archives to a bucket")
        equal(list(Path("s3").rglob("unfinished*")), [], "unfinished files in the bucket")
        check_that_the_script_ignores_meridians_ca(cluster)

        # The second segment changes the archive's notes.
        cluster.run("audit", "archive", "--to", str(ARCHIVE), "--keep-days", "0")
        copy(ARCHIVE)
        archived = {name: content for name, content in contents(ARCHIVE).items() if not name.endswith(".part")}
        holds(any(name.endswith(".zst") for name in archived), "the archive has a segment of the log")
        shutil.rmtree(ARCHIVE)

        for case in (
            files_are_written_and_pruned_during_a_copy,
            a_copy_is_cut_off,
            changes_grow_during_every_copy,
            the_folder_goes_back,
        ):
            with about(case.__name__):
                case(site)

        # The page verifies the archive against the running Region.
        cluster.start(US)
        page.follow("Restore from the bucket")
        holds(contents(Path("fetched/archive")) == archived, "the fetched archive differs")
    page.check_complete()

    shutil.rmtree(BACKUPS)
    BACKUPS.mkdir()
    with install() as successor:
        successor.start(US)
        successor.run("restore", "fetched/backups", *IDENTITY, "--to", US, "--new-cluster", "--yes")
        kms = successor.kms(US)
        for ciphertext in site.ciphertexts:
            ciphertext.check(kms)
        site.grantee.check_revoked(successor)
