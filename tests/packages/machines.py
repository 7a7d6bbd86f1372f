"""Containers with systemd on a private network, and a person at their terminals."""

import os
import pty
import re
import select
import subprocess
import sysconfig
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Self

from harness.checks import eventually, fail

from . import bases
from .tools import PREFIX, call

IMAGE = "meridian-test/machine"
DOMAIN = "example.net"
HOME = "/home/admin"
# Far more than a block of a page needs, also on a busy machine.
COMMAND_SECONDS = 300

# What the person does when a pattern appears in the output. A returned text is typed.
Reactions = Mapping[str, Callable[[re.Match[str]], str | None]]
CONFIRM: Reactions = {"Type yes to continue:": lambda _: "yes\n"}


class Machines:
    """Machines by their host names, such as `kms-use1`. They reach each other and nothing else."""

    def __init__(self) -> None:
        self.network = f"{PREFIX}-machines-{os.getpid()}"
        self.containers: dict[str, str] = {}
        self.disks = tempfile.TemporaryDirectory(prefix=f"{PREFIX}-disks-")

    def __enter__(self) -> Self:
        recipe = Path(__file__).with_name("machine.Dockerfile").read_text()
        options = ["--force-rm", f"--build-arg=BASE={bases.debian()}", f"--tag={IMAGE}"]
        call("docker", "build", *options, "-", input=recipe, seconds=bases.BUILD_SECONDS)
        call("docker", "network", "create", "--internal", self.network)
        return self

    def __exit__(self, *_: object) -> None:
        self.destroy(*self.containers)
        call("docker", "network", "rm", self.network)
        self.disks.cleanup()

    def create(self, *hosts: str) -> None:
        """Starts empty machines, and waits until they have booted."""
        options = [
            *("--network", self.network, "--tmpfs=/run", "--tmpfs=/run/lock", "--cgroupns=private"),
            # systemd mounts file systems for itself and for the sandboxes of its units.
            *("--cap-add=SYS_ADMIN", "--security-opt=apparmor=unconfined"),
            # A node recognises a copy of its data by the creation time of a file, which an overlay may not have.
            "--volume=/var/lib",
            f"--volume={sysconfig.get_path('purelib')}:/opt/python:ro",
        ]
        for host in hosts:
            names = [f"--name={self.network}-{host}", f"--hostname={host}", f"--network-alias={host}.{DOMAIN}"]
            # The other volume that docs/install.md asks for.
            backups = f"--volume={self._new_disk(host)}:/var/backups"
            self.containers[host] = call("docker", "run", "--detach", *names, *options, backups, IMAGE)
        for host in hosts:
            eventually(f"{host} has booted", lambda host=host: self.succeeds(host, "systemctl is-system-running"))

    def destroy(self, *hosts: str) -> None:
        for host in hosts:
            call("docker", "rm", "--force", "--volumes", self.containers.pop(host))
            call("umount", Path(self.disks.name, host))

    def _new_disk(self, host: str) -> Path:
        """Mounts an empty file system for a machine, and returns where."""
        directory, image = Path(self.disks.name, host), Path(self.disks.name, f"{host}.img")
        directory.mkdir(exist_ok=True)
        # Another mount namespace may still have the former image mounted, and a new mount would share its cache.
        image.unlink(missing_ok=True)
        call("mkfs.ext4", "-q", "-F", image, "512M")
        call("mount", "-o", "loop", image, directory)
        return directory

    def put(self, host: str, file: Path, name: str) -> None:
        """Copies a file into the administrator's home directory."""
        with file.open("rb") as content:
            call(
                "docker", "exec", "-i", "--user=admin", self.containers[host], "dd", f"of={HOME}/{name}", stdin=content
            )

    def succeeds(self, host: str, script: str, user: str = "root") -> bool:
        return self._attempt(host, script, user, {})[0] == 0

    def run(self, host: str, script: str, user: str = "root", reactions: Reactions = CONFIRM) -> str:
        """Runs commands at a terminal in the administrator's home directory. None may fail. Returns their output."""
        code, output = self._attempt(host, script, user, reactions)
        if code != 0:
            result = f"not done within {COMMAND_SECONDS} s" if code is None else f"exit code {code}"
            fail(f"{user}@{host}: {result}\n{script}\n  printed\n{output[-3000:]}\n{self._logs()}")
        return output.strip()

    def _attempt(self, host: str, script: str, user: str, reactions: Reactions) -> tuple[int | None, str]:
        options = [f"--user={user}", f"--workdir={HOME}", "--env=PAGER=cat", "--env=AWS_EC2_METADATA_DISABLED=true"]
        command = ["docker", "exec", "-it", *options, self.containers[host], "bash", "-eo", "pipefail", "-c", script]
        terminal, other_end = pty.openpty()
        process = subprocess.Popen(command, stdin=other_end, stdout=other_end, stderr=other_end)
        os.close(other_end)
        try:
            output, has_ended = _converse(terminal, reactions)
            return process.wait(COMMAND_SECONDS) if has_ended else None, output
        finally:
            process.kill()
            os.close(terminal)

    def _logs(self) -> str:
        script = "journalctl --lines=8 --output=cat --unit='meridian*' | cut -c -300"
        return "".join(f"-- {host}\n{self._attempt(host, script, 'root', {})[1]}" for host in self.containers)


def _converse(terminal: int, reactions: Reactions) -> tuple[str, bool]:
    """Reads a terminal and reacts to each match once. Returns the output, and whether it ended in time."""
    end, output, handled = time.monotonic() + COMMAND_SECONDS, "", dict.fromkeys(reactions, 0)
    while select.select([terminal], [], [], max(0, end - time.monotonic()))[0] and time.monotonic() < end:
        try:
            output += os.read(terminal, 65536).decode(errors="replace").replace("\r", "")
        except OSError:
            # Linux reports EIO when the other end is closed.
            return output, True
        for pattern, react in reactions.items():
            if match := re.compile(pattern).search(output, handled[pattern]):
                handled[pattern] = match.end()
                os.write(terminal, (react(match) or "").encode())
    return output, False
