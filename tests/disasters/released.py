"""A run that begins on the data of version 0.2, migrates it, and loses a disk."""

import base64
import json
import shutil
import subprocess
from pathlib import Path

from harness.checks import fail

from .reading import ask
from .run import Run, Snapshot
from .runbooks import restore, restore_arguments
from .site import REGIONS, Site, copy
from .steps import delete_disk, put_back
from .verdict import await_verdict, judge_status, kill_once_known

VECTORS = Path(__file__).resolve().parents[1] / "vectors" / "data-directory"
CLUSTER_ID = "dev-e6d165b73383"


def unpack(place: Path) -> Path:
    """Unpacks the cluster. Returns the directory with the key pair of its backups."""
    place.mkdir()
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file", VECTORS / "v4.tar.xz", "-C", place], check=True)
    return place / "backups"


def found(site: Site) -> None:
    """Migrates the unpacked root keys, disks and folders."""
    site.node_options = ["--migrate"]
    for region in REGIONS:
        shutil.copy(site.keys.parent / region / "root.key", site.directory / region)
        copy(site.keys.parent / region / "data", site.data(region))
        copy(site.keys / region, site.folder(region))
    site.launch(*REGIONS)
    site.until("the copies are recognised", lambda: all(it.get("doubt") for it in site.status().values()))
    site.insist("region", "accept-restored", "--yes")
    site.insist("upgrade", "finish", "--yes")
    site.await_kept_keys()


def lose_disk_after_migration(run: Run) -> None:
    """The Region starts with an empty disk, or with the one that version 0.2 has left."""
    site, region = run.site, run.random.choice(REGIONS)
    run.say(f"== lost_disk_after_migration in {region}")
    snapshot = Snapshot(site.keys.parent / region / "data", site.keys / region, is_image=False, at=0)
    run.work(region)
    with run.traffic.keys[region].busy:
        run.traffic.keys[region].create(imported=1, multi_region=1)
    run.back_up(region)
    file = run.sources[region][-1]
    run.work(region)
    kill_once_known(run, region)
    with run.traffic.keys[region].busy:
        for is_repeated in (False, True)[: run.random.randint(1, 2)]:
            if is_repeated:
                site.await_kept_keys()
                site.kill(region)
            if run.chance(0.5):
                delete_disk(run, region)
            else:
                put_back(run, region, snapshot)
            site.launch(region)
            site.await_health()
        judge_status(run)
        if run.chance(0.7):
            run.say(f"{region}: restore {file.name}")
            site.insist(*restore_arguments(run, region, file), advice="was lost or deleted")
            judge_status(run)
        restore(run, region, site.folder(region))
    run.check(*REGIONS)
    await_verdict(run)


def check_ciphertexts(site: Site) -> None:
    """Decrypts what version 0.2 has encrypted."""
    for made in json.loads((VECTORS / "v4.json").read_text())["ciphertexts"]:
        for region in made["regions"]:
            body = {"CiphertextBlob": made["blob"], "EncryptionContext": {"made": "by the released version"}}
            plaintext = base64.b64decode(ask(site.connect(region), "Decrypt", body).json["Plaintext"])
            if plaintext.decode() != made["plaintext"]:
                fail(f"{region}: a ciphertext of version 0.2 gives {plaintext!r}")
