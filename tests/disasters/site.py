"""The machines of a run: three nodes with their disks and backup folders, and the operator's commands."""

import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from harness.checks import fail
from harness.cluster import COMMAND_SECONDS, die_with_parent
from harness.installed import API_PORT, Installed
from harness.signed import Connection

HOSTS = {"us-east-1": "127.0.0.2", "eu-west-1": "127.0.0.3", "ap-southeast-1": "127.0.0.4"}
REGIONS = tuple(HOSTS)
TEST_HOST = "127.0.0.5"
GRPC_PORT = 8720
# Short, so that waiting periods end during a run.
DAY_SECONDS = 4
DEADLINE_SECONDS = 90
POLL_SECONDS = 0.3
MARKER = "store-marker-*"


class Result(NamedTuple):
    """The end of a command."""

    code: int
    output: str
    errors: str

    def __str__(self) -> str:
        return f"exit code {self.code}\n{self.output}{self.errors}"


class Site(Installed):
    """A cluster whose backup folders are outside the directories of its nodes, as on other volumes."""

    def __init__(self, binary: str, keys: Path, self_restore: bool, is_grown: bool, cluster_id: str) -> None:
        initial = {region: HOSTS[region] for region in (REGIONS[:1] if is_grown else REGIONS)}
        super().__init__(binary, initial, cluster_id, "--backup-recipient", str(keys / "recipient.pub"))
        self.keys, self.self_restore, self.cluster_id = keys, self_restore, cluster_id
        self.began = time.monotonic()
        self.tls = ssl.create_default_context(cafile=self.authority)
        self.administrator = self.credentials()
        self.volumes = Path(self.work.name) / "volumes"
        self.places = 0
        # When each node was killed.
        self.kills: list[tuple[str, float]] = []
        for region in REGIONS:
            self.folder(region).mkdir(parents=True)
        for region in initial:
            self._install(region)
            file = self.directory / region / "node.toml"
            text = file.read_text()
            if not self_restore:
                text = text.replace("self_restore = true", "self_restore = false")
            elif "self_restore = true" not in text:
                fail("`meridian init` has not switched backup.self_restore on")
            file.write_text(f'day_length = "{DAY_SECONDS}s"\n{text}')

    def found(self) -> None:
        """Starts the Regions of `meridian init`, and adds the others, which inherit their settings."""
        self.launch(*self.hosts)
        self.await_health()
        for region in REGIONS[len(self.hosts) :]:
            self.hosts[region] = HOSTS[region]
            arguments = ("region", "add", f"{region}={HOSTS[region]}")
            self.insist(*arguments, "--no-wait")
            self._bind_to_its_address(region)
            self._install(region)
            self.launch(region)
            self.insist(*arguments)
        self.await_kept_keys()

    def _install(self, region: str) -> None:
        file = self.directory / region / "node.toml"
        text, count = re.subn(r'(?m)^directory = ".*"', f'directory = "{self.folder(region)}"', file.read_text())
        if count != 1:
            fail(f"{file} names {count} backup folders")
        file.write_text(text)

    def now(self) -> float:
        """Returns the seconds since the run began."""
        return time.monotonic() - self.began

    def data(self, region: str) -> Path:
        return self.directory / region / "data"

    def folder(self, region: str) -> Path:
        return self.volumes / region

    def new_place(self, name: str) -> Path:
        """Returns an unused path for something that the operator keeps."""
        self.places += 1
        return self.volumes / f"{self.places}-{name}"

    def endpoint(self, region: str) -> str:
        return f"https://{HOSTS[region]}:{API_PORT}"

    def connect(self, region: str, credentials: tuple[str, str] | None = None) -> Connection:
        return Connection(self.endpoint(region), region, credentials or self.administrator, self.tls)

    def spawn(self, *arguments: str) -> subprocess.Popen[str]:
        """Starts an operator's command."""
        command = [self.binary, *arguments, "--cluster", self.file]
        pipe = subprocess.PIPE
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, text=True)

    def finish(self, command: subprocess.Popen[str]) -> Result:
        """Waits for a command, and appends its output to the operator's log."""
        output, errors = command.communicate(timeout=COMMAND_SECONDS)
        result = Result(command.returncode, output, errors)
        if "json" not in command.args:
            with open(self.directory / "commands.log", "a") as log:
                log.write(f"{self.now():.1f} s $ {' '.join(command.args)}\n{result}\n")
        return result

    def command(self, *arguments: str) -> Result:
        return self.finish(self.spawn(*arguments))

    def insist(self, *arguments: str, advice: tuple[str, ...] = (), repeats_on: str | None = None) -> str:
        """Repeats a command while it exits with 69 or reports `repeats_on`. It must succeed or give the advice."""
        end = time.monotonic() + DEADLINE_SECONDS
        while True:
            result = self.command(*arguments)
            asks_again = result.code == 69 or (repeats_on and repeats_on in result.errors)
            if not asks_again or time.monotonic() >= end:
                break
            self._check_processes()
            time.sleep(1)
        if result.code != 0 and not (result.code == 1 and any(it in result.errors for it in advice)):
            fail(f"meridian {' '.join(arguments)}: {result}")
        return result.output

    def status(self) -> dict[str, dict[str, Any]]:
        """Returns what `meridian status` reports about each Region."""
        output = self.command("status", "--output", "json").output
        found = {it["region"]: it for it in json.loads(output)["regions"]} if output else {}
        return {region: found.get(region, {}) for region in REGIONS}

    def reaches(self, condition: Callable[[], object], seconds: float) -> bool:
        """Returns whether a condition becomes true in time. Fails if a node ends meanwhile."""
        end = time.monotonic() + seconds
        while not condition():
            self._check_processes()
            if time.monotonic() > end:
                return False
            time.sleep(POLL_SECONDS)
        return True

    def until(self, what: str, condition: Callable[[], object]) -> None:
        if not self.reaches(condition, DEADLINE_SECONDS):
            fail(f"not within {DEADLINE_SECONDS} s: {what}\nmeridian status: {self.command('status')}")

    def _check_processes(self) -> None:
        for region, node in self.nodes.items():
            if node.poll() is not None:
                fail(f"the node of {region} has ended with {node.returncode}")

    def await_ready(self, *regions: str) -> None:
        self.until(f"{', '.join(regions)} ready", lambda: all(self.is_ready(region) for region in regions))

    def await_up(self, *regions: str) -> None:
        self.until(f"{', '.join(regions)} up", lambda: all(self.is_up(region) for region in regions))

    def has_leader(self) -> bool:
        return any(it.get("raft_role") == "leader" for it in self.status().values())

    def await_health(self) -> None:
        """Waits until there is a leader, and every running node votes and has written everything to its folder."""

        def is_healthy() -> bool:
            running = [status for region, status in self.status().items() if region in self.nodes]
            are_current = all((it.get("backup_folder") or {}).get("state") == "current" for it in running)
            has_leader = any(it.get("raft_role") == "leader" for it in running)
            return are_current and has_leader and not any(it.get("doubt") for it in running)

        self.await_up(*self.nodes)
        self.until("a leader, and current folders", is_healthy)

    def await_kept_keys(self) -> None:
        """Waits until each Region can lose its disk: the control log has its own keys, and its folder is current."""
        for region in REGIONS:
            arguments = ("region", "sealing-key", region, "--output", "json")
            self.until(f"the keys of {region} kept", lambda it=arguments: json.loads(self.insist(*it))["kept"])
        self.await_health()

    def kill(self, *regions: str) -> None:
        self._check_processes()
        for region in regions:
            self.nodes[region].kill()
            self.kills.append((region, self.now()))
        for region in regions:
            self.stop(region, signal.SIGKILL)

    def delete_disk(self, region: str) -> None:
        if self.data(region).exists():
            shutil.rmtree(self.data(region))

    def replace(self, region: str) -> None:
        """Follows the runbook for a lost machine up to the start of the new node, which has the same address."""
        members = json.loads(self.insist("region", "list", "--output", "json"))["members"]
        node = next(it["node_id"] for it in members if it["region"] == region and it["standing"] != "removed")
        target = (f"{region}={HOSTS[region]}", "--grpc-port", str(GRPC_PORT))
        command = ("region", "replace", *target, "--node", str(node), "--yes", "--no-wait")
        # Clients may delete the last other copy of a key after the plan. The operator must then agree to a new plan.
        self.insist(*command, repeats_on="more keys would be lost")
        self._bind_to_its_address(region)
        # The command takes the peers from the control log. That of version 0.2 has the addresses of another machine.
        file = self.directory / region / "node.toml"
        peer = re.compile(r'(region = "([^"]+)"\nnode_id = \d+\naddress = )"[^"]+"')
        file.write_text(peer.sub(lambda it: f'{it[1]}"{HOSTS[it[2]]}:{GRPC_PORT}"', file.read_text()))
        self._install(region)

    @contextmanager
    def clone(self, region: str) -> Iterator[Connection]:
        """Runs a copy of a Region's machine, which has the same folder and reaches no other Region."""
        with self.frozen(region):
            place = copy(self.directory / region, self.new_place(f"{region}-clone"))
        file, port = place / "node.toml", API_PORT + 1000
        file.write_text(re.sub(r':8(7\d\d)"', r':9\1"', file.read_text()))
        with open(place / "node.log", "w") as log:
            command = [self.binary, "node", "--config", file]
            node = subprocess.Popen(command, stdout=log, stderr=log, preexec_fn=die_with_parent)
        try:
            yield Connection(f"https://{HOSTS[region]}:{port}", region, self.administrator, self.tls)
        finally:
            node.kill()
            node.wait(COMMAND_SECONDS)

    @contextmanager
    def test_cluster(self, region: str) -> Iterator[Installed]:
        """Runs another cluster with the same names, whose only Region writes to the folder of this one."""
        options = ("--backup-recipient", str(self.keys / "recipient.pub"))
        with Installed(self.binary, {region: TEST_HOST}, self.cluster_id, *options) as other:
            file = other.directory / region / "node.toml"
            file.write_text(re.sub(r'(?m)^directory = ".*"', f'directory = "{self.folder(region)}"', file.read_text()))
            other.start(region)
            yield other

    @contextmanager
    def small_volume(self, region: str) -> Iterator[Path]:
        """Restarts a node with its audit log on a volume that can be filled, and at the end without it."""
        audit, aside = self.data(region) / "audit", self.new_place("audit")
        self.kill(region)
        copy(audit, aside)
        size = sum(file.stat().st_size for file in aside.rglob("*")) + (32 << 20)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=0700", "tmpfs", audit], check=True)
        try:
            shutil.copytree(aside, audit, dirs_exist_ok=True)
            self.launch(region)
            self.await_health()
            yield audit
            self.kill(region)
            copy(audit, aside)
        finally:
            subprocess.run(["umount", "--lazy", audit], check=True)
        copy(aside, audit)
        self.launch(region)

    @contextmanager
    def frozen(self, region: str) -> Iterator[None]:
        """Stops a node's process. It then answers nothing, and a copy of its files has the state of one moment."""
        node = self.nodes[region]
        node.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, node.pid, os.WSTOPPED)
        try:
            yield
        finally:
            node.send_signal(signal.SIGCONT)


def copy(source: Path, target: Path, as_image: bool = False) -> Path:
    """Copies a directory over another one.

    A node recognises a copy by the creation time of its marker file. An image keeps that time, and so does a hard link.
    """
    if target.exists():
        shutil.rmtree(target)
    shutil.copytree(source, target, ignore=shutil.ignore_patterns(MARKER) if as_image else None)
    for marker in source.glob(MARKER) if as_image else ():
        os.link(marker, target / marker.name)
    return target
