"""Installs the Debian package on machines with systemd and follows the pages: `python -m packages.debian PROGRAM`.

Every `bash` block of the pages runs as printed, on the machine that its first line names. This file adds only what the
pages say in prose, the faults that the runbooks start from, and checks. Each claim continues with the cluster that the
one before has left, and each runbook ends with a restart of every node.
"""

import functools
import os
import re
import sys
import tempfile
import textwrap
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.checks import about, claim, equal, eventually, holds, run
from harness.page import blocks
from harness.regions import AP, EU, US

from .machines import CONFIRM, Machines, Reactions
from .tools import ROOT, call

RUNBOOKS = ("members.md", "majority.md", "drills.md", "upgrades.md", "backups.md", "lost-data.md", "theft.md")
PAGES = ("install.md", *RUNBOOKS, "certificates.md")
ADMIN = "admin"
SA = "sa-east-1"
PLUGIN = "meridian-kubernetes-plugin"
CLUSTER = "--cluster prod/cluster.toml"
CHECK = "meridian node --config /etc/meridian/node.toml --check"
# The first line of a block, with whether it is for the Regions' machines, and the user.
PLACES = {
    "# On the machine of the administrator, as root": (False, "root"),
    "# On the machine of each Region, as root": (True, "root"),
    "# On the machine of that Region, as root": (True, "root"),
}
# The blocks that do not run, by heading and position below it.
NOT_RUN = {
    ("1. Build the package", 0): "the caller supplies the binary; `build_package` runs the second line outside",
    ("In Kubernetes", 0): "the tests with a kubelet run it",
    ("Every hour", 0): "it needs a bucket; `tools.bucket` runs the commands of its unit",
    ("Every hour", 1): "the tests with a kubelet run it",
    ("Restore from the bucket", 0): "the tests with a kubelet run it",
    ("Migrate a cluster", 0): "it needs the data of an earlier version; `upgrades` tests the migration",
    ("Migrate a cluster", 1): "it needs the data of an earlier version; `upgrades` tests the migration",
}
# Version of the package that is installed first. It has the same binary, and sorts before every release.
FORMER_VERSION = "0~former"
MIRROR_CHECK = "meridian audit verify --mirror /var/lib/meridian-mirror"

hosts = {US: "kms-use1", EU: "kms-euw1", AP: "kms-apse1"}
done: set[tuple[str, int]] = set()


@dataclass(frozen=True)
class Secret:
    """A ciphertext of `PLAIN`, as base64, and its key."""

    key: str
    blob: str


PLAIN = "YXR0YWNrIGF0IGRhd24="
# By the Region whose single-Region key has encrypted.
secrets: dict[str, Secret] = {}


def read_blocks() -> dict[tuple[str, int], str]:
    """Returns the `bash` blocks of the pages, by their heading and their position below it."""
    found: dict[tuple[str, int], str] = {}
    for page in PAGES:
        text, heading = (ROOT / "docs" / page).read_text(), ""
        for match in re.finditer(r"^#+ ([^\n]+)$|^ *```(\w*)\n(.*?)^ *```$", text, re.MULTILINE | re.DOTALL):
            heading = match[1] or heading
            if match[2] == "bash":
                found[heading, sum(known == heading for known, _ in found)] = textwrap.dedent(match[3])
    return found


BLOCKS = read_blocks()


def follow(heading: str, *positions: int, regions: Sequence[str] = (), reactions: Reactions = CONFIRM) -> str:
    """Runs the blocks below a heading, or some of them, and returns their output. `regions` narrows "each Region"."""
    positions = positions or [position for known, position in BLOCKS if known == heading]
    holds(positions, f"no page has a block below {heading}")
    output = ""
    for position in positions:
        block = BLOCKS[heading, position]
        first = block.splitlines()[0]
        is_for_regions, user = PLACES[first] if first.startswith("#") else (False, ADMIN)
        for host in [hosts[region] for region in regions or hosts] if is_for_regions else [ADMIN]:
            with about(f"block {position} of {heading!r}"):
                output += machines.run(host, block, user, reactions) + "\n"
        done.add((heading, position))
    return output


def admin(script: str) -> str:
    return machines.run(ADMIN, script, ADMIN)


def kms(region: str, arguments: str) -> str:
    """Calls a Region at its present machine, as the first administrator."""
    options = f"--profile {US} --region {region} --endpoint-url https://{hosts[region]}.example.net:8710 --output text"
    return admin(f"AWS_CONFIG_FILE=prod/aws.config aws kms {arguments} {options}")


def encrypt(region: str, key: str | None = None) -> Secret:
    key = key or kms(region, "create-key --query KeyMetadata.KeyId")
    plaintext = f"fileb://plain.bin --key-id {key} --query CiphertextBlob"
    admin(f"base64 -d <<<{PLAIN} >plain.bin")
    return Secret(key, kms(region, f"encrypt --plaintext {plaintext}"))


def decrypts(region: str, secret: Secret) -> None:
    admin(f"base64 -d <<<{secret.blob} >secret.bin")
    equal(kms(region, "decrypt --ciphertext-blob fileb://secret.bin --query Plaintext"), PLAIN, region)


def healthy() -> None:
    admin(f"until meridian status {CLUSTER}; do sleep 1; done")


def runbook(function: Callable[[], None]) -> Callable[[], None]:
    """Makes a claim that ends with a restart of every node: a mistake in a node's files may show only then."""

    @functools.wraps(function)
    def with_restart() -> None:
        function()
        for host in hosts.values():
            machines.run(host, f"{CHECK}; systemctl restart meridian-node")
        healthy()

    return claim(with_restart)


def main_pid(region: str) -> str:
    return machines.run(hosts[region], "systemctl show --property MainPID --value meridian-node")


@contextmanager
def from_offline_storage(*files: str) -> Iterator[None]:
    for file in files:
        admin(f"cp /media/offline/{file} {file}")
    yield
    take_secrets_offline()


def take_secrets_offline() -> None:
    follow("5. Take the secrets offline")
    keys = "-name '*.key' -o -name 'node-key.pem' -o -name '*ca-key.pem'"
    equal(admin(f"find prod {keys}"), "", "the keys on the administrator's machine")


def build_package(version: str | None) -> None:
    """Builds the package, and gives it to the administrator."""
    environment = {**os.environ, "DEB_VERSION": version or ""}
    with tempfile.TemporaryDirectory() as directory:
        package = Path(directory) / "meridian.deb"
        call(ROOT / "deploy/debian/build", BINARY, package, env=environment)
        machines.put(ADMIN, package, "meridian.deb")


@runbook
def the_installation_page_gives_three_regions() -> None:
    machines.create(ADMIN, *hosts.values())
    # Configuration management may have created one of the two.
    machines.run(hosts[EU], "groupadd --system meridian")
    machines.run(hosts[AP], "useradd --system --no-user-group meridian")
    build_package(FORMER_VERSION)
    follow("1. Build the package", 1)
    follow("2. Make the cluster")
    follow("3. Install each machine")
    for host in hosts.values():
        machines.run(host, "systemctl is-active meridian-node")
    follow("4. Use it")
    eventually(
        "the mirror has verified copies", lambda: machines.succeeds(ADMIN, f"{MIRROR_CHECK} | grep -q {AP}/0001")
    )
    searched = machines.run(ADMIN, f"meridian audit verify {CLUSTER}")
    holds(f"{AP}/0001" in searched, "the cluster file names the mirror")
    holds("cannot read it" in admin(f"meridian audit verify {CLUSTER}"), "a user outside its group is warned")
    take_secrets_offline()
    secrets.update({region: encrypt(region) for region in hosts})
    for region, host in hosts.items():
        equal(machines.run(host, f"ps -o user= -p {main_pid(region)}"), "meridian")
        holds(not machines.succeeds(host, "runuser -u meridian -- cat /etc/meridian/root.key"), "root.key is root's")
        holds("the root key was not compared" in machines.run(host, CHECK, "meridian"), "the node's user can check")
    complete = "source /usr/share/bash-completion/bash_completion; __load_completion meridian; complete -p meridian"
    holds("_meridian" in admin(f"set +e; {complete}"), "bash finds the completions")


@runbook
def renewed_certificates_are_used_without_a_restart() -> None:
    def served() -> str:
        fetch = f"ssl.get_server_certificate(('{hosts[EU]}.example.net', 8710))"
        return admin(f'python3 -c "import ssl; print({fetch})"')

    former, process = served(), main_pid(EU)
    with from_offline_storage("prod/ca/ca-key.pem"):
        follow("Renew certificates")
    eventually("the node has the new certificate", lambda: served() != former)
    equal(main_pid(EU), process)
    healthy()


@runbook
def the_advice_of_a_drill_keeps_the_node_down_until_it_asks_for_it() -> None:
    def cut_off(advice: re.Match[str]) -> None:
        machines.run(hosts[US], advice[1])
        # Longer than RestartSec of the unit.
        time.sleep(4)
        equal(main_pid(US), "0", "the process of the killed node")

    def bring_back(advice: re.Match[str]) -> None:
        machines.run(hosts[US], advice[1])

    reactions = {**CONFIRM, r"kill its node \((.*?)\)": cut_off, r"start its node \((.*?)\)": bring_back}
    holds("Result: " in follow("In production", reactions=reactions), "the drill has reported")


@runbook
def commands_cut_and_heal_for_a_drill_and_the_cut_ends_by_itself() -> None:
    holds("The cluster passed" in follow("With systemd"), "the drill has reported")
    holds(not machines.succeeds(hosts[US], "systemctl is-active meridian-drill-end.timer"), "the timer is gone")

    admin(f"sed 's/--on-active 600/--on-active 8/' cut.sh | ssh {hosts[US]}.example.net sudo sh")
    equal(main_pid(US), "0", "the process of the killed node")
    healthy()


@runbook
def a_key_and_a_user_are_in_every_region() -> None:
    key = kms(US, "create-key --multi-region --query KeyMetadata.KeyId")
    for region in (EU, AP):
        kms(US, f"replicate-key --key-id {key} --replica-region {region}")
    secrets["all"] = encrypt(US, key)
    admin(f"meridian identity user create orders {CLUSTER}")


@runbook
def many_restarts_in_a_row_leave_the_node_running() -> None:
    machines.run(hosts[US], "for _ in 1 2 3 4 5 6 7; do systemctl restart meridian-node; done")
    holds(main_pid(US) != "0", "the node has a process")


@runbook
def a_region_without_a_majority_extends_its_lease() -> None:
    for region in (US, AP):
        machines.run(hosts[region], "systemctl stop meridian-node")
    holds("accepts users and roles until" in follow("A long outage of the other Regions"), "the lease is extended")
    for region in (US, AP):
        machines.run(hosts[region], "systemctl start meridian-node")
    healthy()


@runbook
def a_moved_data_directory_suspends_its_deletions_until_the_operator_decides() -> None:
    key = kms(EU, "create-key --query KeyMetadata.KeyId")
    kms(EU, f"schedule-key-deletion --key-id {key}")
    move = "cd /var/lib; cp -a meridian copy; rm -r meridian; mv copy meridian"
    machines.run(hosts[EU], f"systemctl stop meridian-node; {move}; systemctl start meridian-node")
    healthy()
    eventually("the deletion is suspended", lambda: key in admin(f"meridian region held-dates {EU} {CLUSTER}"))
    holds("has applied these deletions" in follow("Suspended deletions and expiries"), "they are applied")


def root_key_is_changed(region: str) -> None:
    admin(f"until (meridian status {CLUSTER} || true) | grep 'root key of {region} is done'; do sleep 1; done")


def move_root_key(region: str, source: str, previous: str) -> None:
    """Follows the steps from the edit of node.toml on. `previous` is the file of the previous key."""
    heading, host, config = "To a file, a passphrase or an HSM", hosts[region], "/etc/meridian/node.toml"
    process = main_pid(region)
    rename = rf"sed -i 's/^\[root_key\]/[previous_root_key]/' {config}"
    machines.run(host, f"{rename}; printf '\\n[root_key]\\n{source}\\n' >>{config}")
    follow(heading, 1, regions=[region])
    root_key_is_changed(region)
    machines.run(host, rf"sed -i '/^\[previous_root_key\]/,/^$/d' {config}")
    follow(heading, 1, regions=[region])
    equal(main_pid(region), process, "the node's process")
    machines.run(host, f"shred -u /etc/meridian/{previous}")
    follow(heading, 2, regions=[region])
    healthy()
    decrypts(region, secrets[region])


@runbook
def the_root_key_changes_to_a_new_credential_and_is_bound_to_its_machine() -> None:
    former = admin(f"sha256sum /media/offline/prod/{US}/root.key")
    follow("To a new credential", 0, regions=[US])
    root_key_is_changed(US)
    follow("To a new credential", 1, 2, regions=[US])
    take_secrets_offline()
    holds(admin(f"sha256sum /media/offline/prod/{US}/root.key") != former, "offline storage has the new key")
    healthy()
    follow("Bind the root key to its machine", regions=[US])
    equal(machines.run(hosts[US], "ls /etc/meridian | grep root.key"), "root.key.cred")
    healthy()
    decrypts(US, secrets[US])


@runbook
def the_root_key_moves_to_a_file_and_a_passphrase() -> None:
    follow("To a file, a passphrase or an HSM", 0, regions=[EU])
    move_root_key(EU, 'file = "root-2.key"', "root.key")
    write = "echo 'a passphrase for this test' | install -m 0600 -o meridian /dev/stdin /etc/meridian/passphrase"
    machines.run(hosts[EU], write)
    move_root_key(EU, 'passphrase_file = "passphrase"', "root-2.key")


@runbook
def the_root_key_moves_to_an_hsm() -> None:
    module, tokens = "/usr/lib/softhsm/libsofthsm2.so", "/var/lib/softhsm/tokens"
    (create_key,) = [block for block in blocks(ROOT / "docs/certificates.md", "sh") if "pkcs11-tool" in block]
    drop_in = "/etc/systemd/system/meridian-node.service.d/hsm.conf"
    prepare = f"""
        usermod --append --groups softhsm meridian
        printf '[Service]\\nReadWritePaths={tokens}\\n' | install -D -m 0644 /dev/stdin {drop_in}
        echo 123456 | install -m 0600 -o meridian /dev/stdin /etc/meridian/pin
        softhsm2-util --init-token --free --label meridian --pin 123456 --so-pin 654321
        MODULE={module}
        {create_key}
        chown -R meridian {tokens}
        systemctl daemon-reload
        systemctl restart meridian-node"""
    machines.run(hosts[AP], prepare, reactions={"enter User PIN": lambda _: "123456\n"})
    healthy()
    (source,) = [block for block in blocks(ROOT / "docs/certificates.md", "toml") if "pkcs11_" in block]
    move_root_key(AP, source.removeprefix("[root_key]\n"), "root.key")


@runbook
def a_check_names_a_unit_that_would_not_start() -> None:
    host, drop_in = hosts[EU], "/etc/systemd/system/meridian-node.service.d/old.conf"
    # Like the unit of 0.2, this has no default for the destroyed root.key.
    machines.run(host, f"printf '[Service]\\nSetCredential=\\n' | install -D -m 0644 /dev/stdin {drop_in}")
    for user in ("root", "meridian"):
        holds("its next start fails" in machines.run(host, f"! {CHECK}", user), f"the check as {user} names it")
    machines.run(host, "systemctl daemon-reload; ! systemctl restart meridian-node")
    machines.run(host, f"rm {drop_in}; systemctl daemon-reload; systemctl reset-failed; systemctl start meridian-node")


@runbook
def a_lost_disk_is_restored_from_the_backup_folder() -> None:
    machines.run(hosts[EU], "systemctl stop meridian-node; rm -r /var/lib/meridian")
    follow("A Region has lost its disk", 0, regions=[EU])
    healthy()
    follow("A Region has lost its disk", 1)
    holds(secrets[EU].key in kms(EU, "list-keys"), "the single-Region key is back without a command")
    with from_offline_storage("prod/backup-keys/identity.key"):
        follow("Restore a Region that lost its disk")
    decrypts(EU, secrets[EU])


@runbook
def the_timer_backs_up_every_region() -> None:
    with from_offline_storage("prod/ca/ca-key.pem"):
        follow("Back up every day")
    for region in hosts:
        equal(machines.run(ADMIN, f"systemctl is-active meridian-backup@{region}.timer"), "active")
        newest = f"$(ls /var/lib/meridian-backup/{region}-*.backup | tail -1)"
        machines.run(ADMIN, f"install -o admin -m 0600 {newest} {region}.backup")


@runbook
def a_new_ca_ends_the_former_operator_certificate() -> None:
    admin("mkdir stolen; cp -r prod/{cluster.toml,operator.pem,operator-key.pem,ca} stolen")
    heading = "Replace the CA"
    holds("Step 2 of 4" in follow(heading, 0, 1, 2, 3), "every Region trusts both CAs")
    follow("Back up every day")
    follow("Renew certificates", 2, 3)
    holds("Step 3 of 4" in follow(heading, 3), "the backup timer and the mirror have new certificates")
    holds("Step 4 of 4" in follow(heading, 4, 5, 3), "every Region has a new certificate")
    holds("is replaced" in follow(heading, 1, 2, 3), "every Region has dropped the former CA")
    take_secrets_offline()
    healthy()
    decrypts(AP, secrets[AP])
    # The thief trusts the new CA, so only the nodes can refuse.
    admin("cat prod/ca/ca.pem >>stolen/ca/ca.pem")
    holds(
        not machines.succeeds(ADMIN, "meridian region list --cluster stolen/cluster.toml --timeout 3s"), "it is refused"
    )
    holds("BackUpRegion" in follow("Review the cluster"), "the review shows the backups")


@runbook
def a_lost_cluster_is_restored_on_new_machines() -> None:
    machines.destroy(*hosts.values())
    machines.create(*hosts.values())
    admin("mv prod prod.lost; mv /media/offline/prod /media/offline/prod.lost")
    admin(f"{BLOCKS['2. Make the cluster', 0].rstrip()} --backup-recipient prod.lost/backup-keys/recipient.pub")
    follow("3. Install each machine")
    healthy()
    admin("cp -r /media/offline/prod.lost/backup-keys prod")
    follow("Restore a cluster that was lost as a whole")
    take_secrets_offline()
    for region in hosts:
        decrypts(region, secrets[region])
        decrypts(region, secrets["all"])
    holds("user/orders" in admin(f"meridian identity user list {CLUSTER}"), "the user is restored")


@runbook
def the_unit_of_the_kubernetes_plugin_works_in_its_sandbox() -> None:
    create_key, create_principal, unpack, start = blocks(ROOT / "docs/integrations.md", "sh")[:4]
    with from_offline_storage("prod/ca/ca-key.pem"):
        admin(f"{create_key}{create_principal}echo $KEY >plugin.key")
    machines.run(ADMIN, f"KEY=$(cat plugin.key)\n{unpack}{start}")
    equal(machines.run(ADMIN, "stat --format '%U %a' /run/meridian-kubernetes/kms.sock"), "root 600")
    machines.run(ADMIN, "grep --file plugin.key /var/lib/meridian-kubernetes/state")
    machines.run(ADMIN, f"systemctl reload {PLUGIN}")
    reloaded = f"journalctl --unit {PLUGIN} --grep 'certificate was read again'"
    eventually("the plugin has read its certificate again", lambda: machines.succeeds(ADMIN, reloaded))


@runbook
def a_region_joins_on_a_machine_without_the_package() -> None:
    hosts[SA] = "kms-sae1"
    machines.create(hosts[SA])
    with from_offline_storage("prod/ca/ca-key.pem"):
        follow("Add a Region", 0)
    admin(f"scp /usr/bin/meridian {hosts[SA]}.example.net:meridian/")
    follow("Without the package", 0, regions=[SA])
    follow("3. Install each machine", 2, 3, regions=[SA])
    holds("votes and can hold keys" in follow("Add a Region", 1), "the Region has joined")
    secrets[SA] = encrypt(SA)


@runbook
def a_region_moves_to_another_machine() -> None:
    machines.destroy(hosts[EU])
    hosts[EU] = "kms-euw1b"
    machines.create(hosts[EU])
    with from_offline_storage("prod/ca/ca-key.pem", f"prod/{EU}/root.key"):
        holds("of a former node is revoked" in follow("Replace a node", 0), "the lost machine's certificate has ended")
    follow("3. Install each machine", 1, 2, 3, regions=[EU])
    follow("Replace a node", 1)
    holds(
        "no longer waits" in follow("The backup folder is lost too"),
        "the Region has waited for the folder of its lost machine",
    )
    healthy()
    decrypts(EU, secrets["all"])
    secrets[EU] = encrypt(EU)


def checksums(region: str, directories: str) -> str:
    return machines.run(hosts[region], f"find {directories} -type f -printf '%u %m ' -exec sha256sum {{}} ';' | sort")


@runbook
def an_upgrade_keeps_data_and_configuration_and_restarts_nothing() -> None:
    build_package(None)
    follow("1. Build the package", 1)
    admin("".join(f"scp meridian.deb {host}.example.net:\n" for host in hosts.values()))
    process = main_pid(US)
    machines.run(hosts[US], "dpkg --install meridian.deb")
    equal(main_pid(US), process, "the node's process after dpkg alone")
    heading = "1. Replace the program in each Region"
    for region, host in hosts.items():
        configuration = checksums(region, "/etc/meridian")
        follow(heading, regions=[region])
        equal(checksums(region, "/etc/meridian"), configuration, region)
        version = machines.run(host, "dpkg-query --show --showformat '${Version}' meridian")
        equal(version, admin("meridian --version").split()[1])
        decrypts(region, secrets[region])
    follow("Without the package", 1, regions=[SA])
    unit = machines.run(
        hosts[SA], "systemctl is-enabled -q meridian-node; systemctl show -P FragmentPath meridian-node"
    )
    holds(unit.endswith("/lib/systemd/system/meridian-node.service"), unit)
    follow("2. Roll back, if something is wrong", regions=[AP])
    healthy()
    follow(heading, regions=[AP])
    follow("3. Finish")


@runbook
def a_purge_deletes_no_keys() -> None:
    host, kept = hosts[AP], "/etc/meridian /var/lib/meridian /var/backups/meridian"
    configuration = checksums(AP, "/etc/meridian")
    machines.run(host, "dpkg --remove meridian")
    holds(not machines.succeeds(host, "pgrep -x meridian"), "the node has stopped")
    files = checksums(AP, kept)
    follow("Upgrade or remove the package", regions=[AP])
    equal([checksums(AP, kept), checksums(AP, "/etc/meridian")], [files, configuration])
    equal(machines.run(host, "find /usr/bin /lib/systemd /etc/systemd -name 'meridian' -o -name 'meridian-*'"), "")
    machines.run(host, "dpkg --install meridian.deb; systemctl enable --now meridian-node")
    healthy()
    decrypts(AP, secrets[AP])


@claim
def a_purge_stops_the_timer_and_the_plugin_and_keeps_the_backups() -> None:
    machines.run(ADMIN, "dpkg --purge meridian; ls /var/lib/meridian-backup/*.backup /etc/meridian-backup/cluster.toml")
    holds(not machines.succeeds(ADMIN, f"systemctl is-active meridian-backup@{US}.timer"), "the timer has stopped")
    holds(not machines.succeeds(ADMIN, f"systemctl is-active {PLUGIN}"), "the plugin has stopped")


@claim
def every_block_has_run_or_has_a_reason() -> None:
    equal(sorted(BLOCKS.keys() - done), sorted(NOT_RUN), "the blocks that did not run")


if __name__ == "__main__":
    BINARY = sys.argv[1]
    with Machines() as machines:
        sys.exit(run(f"the Debian package, {BINARY}"))
