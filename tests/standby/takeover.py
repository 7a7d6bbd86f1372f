"""Follows examples/standby.md, and kills the active machine under load.

Usage: `python -m standby.takeover MERIDIAN REGIONS`.
"""

import json
import os
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
import tomllib
from collections import Counter
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from harness.checks import claim, equal, eventually, holds, refused, run
from harness.regions import AP, EU, US, session

from .machines import PAIR, Machines
from .tools import ROOT, call

BINARY, COUNT = str(Path(sys.argv[1]).resolve()), int(sys.argv[2])
ROUNDS = int(os.environ.get("MERIDIAN_ROUNDS", "20"))
# The last part of each Region's address. The first Region moves.
REGIONS = dict(list({US: 10, EU: 11, AP: 12}.items())[:COUNT])
# A successor waits for `limits.disk_watch_ms` and a tenth.
WAIT_SECONDS = 11
BLOCKS: dict[str, list[str]] = {
    part.splitlines()[0]: re.findall(r"```bash\n(.*?)```", part, re.DOTALL)
    for part in re.split(r"(?m)^##+ ", (ROOT / "examples/standby.md").read_text())
}


def meridian(*words: str) -> str:
    return call(BINARY, *words, "--cluster", prod)


def status() -> dict[str, Any]:
    """Returns the moving Region's status, once the cluster is healthy."""

    def healthy() -> dict[str, Any] | None:
        try:
            return json.loads(meridian("status", "--output", "json"))["regions"][0]
        except AssertionError:
            return time.sleep(1)

    return eventually("the cluster is healthy", healthy, 120)


def client(region: str, credentials: tuple[str, str] | None = None) -> Any:
    principal = tomllib.loads((prod / US / "principals.toml").read_text())["principal"][0]
    config = Config(retries={"max_attempts": 0}, connect_timeout=0.5, read_timeout=3)
    endpoint = f"https://{machines.subnet}.{REGIONS[region]}:8710"
    credentials = credentials or (principal["access_key"], principal["secret_key"])
    return session(region, *credentials).client(
        "kms", endpoint_url=endpoint, verify=str(prod / "ca/ca.pem"), config=config
    )


def follow(block: str, active: str | None = None) -> None:
    """Runs a block of the page on the machines that its first line names. The volumes here are not DRBD's."""
    block = re.sub(r"(?m)^drbdadm .*\n", "", block)
    for machine in PAIR if "each machine" in block.splitlines()[0] else [active or machines.active()]:
        machines.run(machine, f"cd /copied\n{block}")


def copy_directory() -> None:
    """Copies the Region's directory to its machines, changed as the comment in pacemaker.xml says for other storage."""
    configuration = ElementTree.parse(prod / US / "pacemaker.xml")
    constraints = configuration.find("constraints")
    for constraint in [constraint for constraint in constraints if "drbd" in constraint.get("id")]:
        constraints.remove(constraint)
    configuration.find("resources").remove(configuration.find("resources/clone"))
    configuration.write(prod / US / "pacemaker.xml")
    for machine in PAIR:
        machines.run(machine, f"rm -rf /copied; cp -r /prod/{US} /copied")


def move() -> dict[str, Any]:
    before = machines.active()
    follow(BLOCKS["Move the Region"][0])
    holds(machines.active() != before, "the Region has moved")
    found = status()
    equal(client(US).decrypt(CiphertextBlob=secret)["Plaintext"], b"kept")
    return found


class Load(threading.Thread):
    """Changes and uses keys in the moving Region, and remembers what was acknowledged."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.requests, self.ciphertexts = list[str](), list[bytes]()
        self.answered, self.stops = list[float](), threading.Event()

    def run(self) -> None:
        kms = client(US)
        while not self.stops.wait(0.05):
            try:
                key = self.note(kms.create_key(MultiRegion=len(self.requests) % 3 == 0))["KeyMetadata"]["KeyId"]
                self.ciphertexts.append(self.note(kms.encrypt(KeyId=key, Plaintext=b"load"))["CiphertextBlob"])
            except (BotoCoreError, ClientError):
                continue

    def note(self, answer: dict[str, Any]) -> dict[str, Any]:
        self.requests.append(answer["ResponseMetadata"]["RequestId"])
        self.answered.append(time.monotonic())
        return answer


@claim
def the_page_gives_a_region_under_pacemaker() -> None:
    global secret
    init, each, first = BLOCKS["Set it up with Pacemaker"]
    regions = " ".join(f"--region {region}={machines.subnet}.{last}" for region, last in REGIONS.items())
    call(
        "bash", "-ec", f'meridian() {{ "{BINARY}" "$@"; }}\n' + re.sub("--region .*", regions, init), cwd=machines.work
    )
    for machine, last in PAIR.items():
        machines.create(machine, last)
    machines.form_pair()
    check = "cibadmin --query >/tmp/cib; CIB_file=/tmp/cib cibadmin --modify --allow-create --scope configuration"
    machines.run("left", f"{check} --xml-file /prod/{US}/pacemaker.xml; crm_verify --xml-file /tmp/cib")
    copy_directory()
    follow(each)
    follow(first, "left")
    for region, last in list(REGIONS.items())[1:]:
        machines.create(region, last)
        local = "\n".join(line for line in first.splitlines() if line.startswith("install"))
        machines.run(region, f"cd /prod/{region}\n{each}{local}\nsystemctl start meridian-node")
    status()
    kms = client(US)
    secret = kms.encrypt(KeyId=kms.create_key()["KeyMetadata"]["KeyId"], Plaintext=b"kept")["CiphertextBlob"]
    # A Region that took its volume for a rolled-back store would suspend this deletion.
    kms.schedule_key_deletion(KeyId=kms.create_key()["KeyMetadata"]["KeyId"])


@claim
def a_killed_machine_loses_nothing_and_needs_no_command() -> None:
    load, pauses, killed = Load(), [], []
    load.start()
    for _ in range(ROUNDS):
        machines.until_idle()
        killed.append(machines.active())
        done = len(load.requests)
        eventually("requests are served", lambda done=done: len(load.requests) > done + 10)
        began = machines.switch_off(killed[-1])
        ended = time.monotonic()
        eventually("the machine is fenced", lambda: len(machines.fenced) >= len(killed), 180)
        machines.boot(killed[-1])
        machines.join(killed[-1])
        eventually("the Region serves again", lambda ended=ended: load.answered[-1] > ended + 1, 180)
        pauses.append(next(at for at in load.answered if at > ended + 1) - began)
        holds(pauses[-1] > WAIT_SECONDS, f"the successor answered after {pauses[-1]:.1f} s, without the wait")
        # On a slow machine, the pause alone would not show it.
        log = machines.run(machines.active(), "journalctl --boot --unit meridian-node --output cat")
        holds("waiting until it has ended there" in log, "the successor has waited")
        print(f"        {killed[-1]} killed; served again after {pauses[-1]:.1f} s", flush=True)
    load.stops.set()
    load.join()
    machines.until_idle()
    print(f"        pauses: {min(pauses):.1f} to {max(pauses):.1f} s, median {statistics.median(pauses):.1f} s")
    equal(machines.fenced, killed, "the machines that Pacemaker has fenced")
    equal(status()["held_dates"], 0)
    kms = client(US)
    for ciphertext in load.ciphertexts:
        equal(kms.decrypt(CiphertextBlob=ciphertext)["Plaintext"], b"load")
    records = json.loads(meridian("audit", "search", "--cloudtrail", "--region", US))["Records"]
    recorded = Counter(record.get("requestID") for record in records)
    equal([request for request in load.requests if recorded[request] != 1], [], "requests without their one record")
    equal(len(re.findall(r"(?m) whole$", meridian("audit", "reconcile"))), COUNT, "whole logs")


@claim
def a_withdrawn_secret_stays_withdrawn_after_a_move() -> None:
    file, credentials = "/srv/meridian/etc/principals.toml", ("TEMPORARY", "a-secret-that-is-withdrawn-soon")
    principal = "[[principal]]\naccess_key = '{}'\nsecret_key = '{}'\naccount = '111122223333'\nadministrator = true"
    principal += "\narn = 'arn:aws:iam::111122223333:user/temporary'"

    def install(more: str) -> None:
        for machine in [machines.active(), *list(REGIONS)[1:]]:
            machines.run(
                machine, f"cat /prod/{US}/principals.toml - >{file} <<END\n{more}\nEND\nsystemctl reload meridian-node"
            )

    install(principal.format(*credentials))
    eventually("the secret works", client(US, credentials).list_keys)
    install("")
    move()
    refused("UnrecognizedClientException", None, client(US, credentials).list_keys)


@claim
def a_renewed_certificate_moves_with_the_region() -> None:
    call(BINARY, "certificates", "renew", prod)
    install = f"install -m 0600 -o meridian -g meridian /prod/{US}/node*.pem /srv/meridian/etc"
    machines.run(machines.active(), f"{install}; systemctl reload meridian-node")
    move()
    served = call("openssl", "s_client", "-connect", f"{machines.subnet}.{REGIONS[US]}:8710", input="")
    holds((prod / US / "node.pem").read_text().split("-----")[2] in served, "the new certificate is served")


@claim
def a_new_ca_moves_with_the_region() -> None:
    command = (BINARY, "certificates", "replace-authority", prod, "--wait", "1m")
    for _ in range(4):
        call(*command, "--begin", "--yes")
        for region, machine in {**{region: region for region in REGIONS}, US: machines.active()}.items():
            install = f"install -m 0600 -o meridian -g meridian /prod/{region}/*.pem /srv/meridian/etc"
            machines.run(machine, f"{install}; systemctl reload meridian-node")
    holds("is replaced" in call(*command), "the CA is replaced")
    move()


def a_replaced_node_restores_itself_and_moves() -> None:
    role = "crm_resource --resource meridian --meta --set-parameter target-role --parameter-value"
    machines.run("left", f"{role} Stopped; crm_resource --wait")
    machines.run("left", "mkfs.ext4 -q -F -I 256 /dev/drbd/by-res/meridian/0")
    # The command then writes the directory from nothing, as `region add` does.
    for file in ("node.toml", "pacemaker.xml", "meridian.res", "standby.conf", "recipient.pub"):
        (prod / US / file).unlink()
    command = [BINARY, "region", "replace", US, "--systemd", "--standby", "--yes", "--cluster", prod]
    printed = subprocess.run([*command, "--no-wait"], capture_output=True, text=True, check=True, timeout=120).stderr
    each, first = re.findall(r"(?s):\n((?:install|drbdadm) .*?(?:daemon-reload|pacemaker.xml))\n", printed)
    copy_directory()
    for machine in PAIR:
        follow(each, machine)
    follow(first, "left")
    machines.run("left", f"{role} Started; crm_resource --wait")
    call(*command)
    move()


if COUNT > 1:
    claim(a_replaced_node_restores_itself_and_moves)


@claim
def both_machines_start_with_a_new_root_key() -> None:
    keys, section, without, shred = BLOCKS["Change the root key"]
    key = os.urandom(32).hex()
    for machine in PAIR:
        machines.run(machine, f"echo {key} >/copied/new.key")
    follow(keys)
    follow(section)
    move()
    eventually("the change is done", lambda: status()["root_key_change"]["stage"] == "done")
    follow(without)
    follow(shred)
    equal(move()["root_key_change"], None)


@claim
def both_machines_start_with_a_root_key_in_an_hsm() -> None:
    # A token on the second volume stands for an HSM that both machines reach.
    home, module = "/srv/meridian-backup/cache/hsm", "/usr/lib/softhsm/libsofthsm2.so"
    drop_in = "/etc/systemd/system/meridian-node.service.d/hsm.conf"
    for machine in PAIR:
        setting = f"[Service]\\nEnvironment=SOFTHSM2_CONF={home}/conf\\n"
        machines.run(machine, f"printf '{setting}' >{drop_in}; systemctl daemon-reload")
    section = f'pkcs11_module = "{module}"\\npkcs11_token = "meridian"\\npkcs11_key = "root"\\npkcs11_pin_file = "pin"'
    machines.run(
        machines.active(),
        f"""mkdir -p {home}/tokens; echo directories.tokendir = {home}/tokens >{home}/conf
        export SOFTHSM2_CONF={home}/conf
        softhsm2-util --init-token --free --label meridian --pin 123456 --so-pin 654321
        pkcs11-tool --module {module} --token-label meridian --login --pin 123456 \\
            --keygen --key-type GENERIC:32 --label root --usage-sign --sensitive --private
        chown -R meridian:meridian {home}
        cd /srv/meridian/etc
        echo 123456 | install -m 0600 -o meridian -g meridian /dev/stdin pin
        sed -i 's/^.root_key.$/[previous_root_key]/' node.toml
        printf '\\n[root_key]\\n{section}\\n' >>node.toml""",
    )
    move()
    eventually("the change is done", lambda: status()["root_key_change"]["stage"] == "done")
    move()


@claim
def the_program_is_replaced_on_one_machine_after_the_other() -> None:
    for _ in PAIR:
        (standby,) = set(PAIR) - {machines.active()}
        machines.run(standby, "cp /opt/meridian /opt/new && mv /opt/new /opt/meridian")
        move()
    meridian("upgrade", "finish", "--yes")


# So that the containers and the loop devices are removed.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
with Machines(BINARY, f"10.213.{COUNT}") as machines:
    prod, secret = machines.work / "prod", b""
    code = run(f"{COUNT} Regions, {call('pacemakerd', '--version').splitlines()[0]}")
    for name in PAIR if code else ():
        print(name, machines.run(name, "crm_mon -1 || true; journalctl --lines=25 --no-pager || true"), sep="\n")
sys.exit(code)
