"""Saves a clean, a killed and a lagging cluster of a release: `python -m saved_clusters MERIDIAN COMMIT LEVEL`."""

import argparse
import dataclasses
import json
import os
import tarfile
import tempfile
from pathlib import Path

from harness.alone import alone
from harness.checks import eventually
from harness.cluster import output_of
from harness.installed import Installed
from harness.regions import AP, EU, REGIONS, US

from .facts import Facts
from .workload import Workload, status

VECTORS = Path(__file__).parent.parent / "vectors" / "clusters"
# `Installed` of the Rust harness gives the Regions the same addresses.
HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}


def install(binary: str, backup_keys: Path) -> Installed:
    """Runs `meridian init`, with backup folders if the version has them."""
    options = ["--latency", "20"]
    has_folders = "--backup-recipient" in output_of(binary, "init", "--help")
    if has_folders:
        output_of(binary, "backup", "keygen", "--out", str(backup_keys))
        options += ["--backup-recipient", str(backup_keys / "recipient.pub")]

    cluster = Installed(binary, HOSTS, "saved", *options)
    if has_folders:
        backup_keys.rename(cluster.directory / "backup-keys")
        for region in REGIONS:
            (cluster.directory / region / "backups").mkdir(mode=0o700, exist_ok=True)
    return cluster


def has_settled(cluster: Installed, level: int) -> bool:
    """Returns whether the cluster is healthy at its level, with a full backup in each folder."""
    is_healthy, regions = status(cluster)
    if not is_healthy:
        return False

    for region in regions:
        # The first versions report neither of the two.
        folder = region.get("backup_folder") or {}
        if region.get("format_level", level) != level or folder.get("state", "current") != "current":
            return False
    return True


def write(cluster: Installed, facts: Facts, name: str) -> None:
    """Writes the archive of a stopped cluster, and its facts."""

    def portable(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        # These two have absolute paths.
        return None if member.name.endswith(("node.log", "aws.config")) else member

    with tarfile.open(VECTORS / f"{name}.tar.xz", "w:xz", format=tarfile.GNU_FORMAT, preset=9) as archive:
        archive.add(cluster.directory, ".", filter=portable)

    # One fact on each line.
    members = []
    for member, value in dataclasses.asdict(facts).items():
        if isinstance(value, list):
            lines = ",\n".join(f"    {json.dumps(item)}" for item in value)
            members.append(f'  "{member}": [\n{lines}\n  ]')
        else:
            members.append(f'  "{member}": {json.dumps(value)}')
    (VECTORS / f"{name}.json").write_text("{\n" + ",\n".join(members) + "\n}\n")


def save(binary: str, commit: str, level: int, ending: str) -> None:
    with tempfile.TemporaryDirectory() as work, install(binary, Path(work, "backup-keys")) as cluster:
        cluster.start(*REGIONS)
        eventually("the new cluster has settled", lambda: has_settled(cluster, level))

        workload = Workload(cluster, level)
        workload.fill()
        eventually("the filled cluster has settled", lambda: has_settled(cluster, level))

        if ending == "clean":
            workload.end_clean()
        elif ending == "killed":
            workload.end_killed()
        else:
            workload.end_lagging()
        write(cluster, workload.facts, f"{commit}-{ending}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help="the released binary")
    parser.add_argument("commit", help="its commit, which names the files")
    parser.add_argument("level", type=int, help="its latest format level")
    arguments = parser.parse_args()

    for ending in ("clean", "killed", "lagging"):
        save(arguments.binary, arguments.commit, arguments.level, ending)
        print(f"saved {arguments.commit}-{ending}")


if __name__ == "__main__":
    alone("saved_clusters")
    main()
