"""Containers with systemd, Corosync and Pacemaker, on an internal network, that share two block images."""

import fcntl
import os
import shutil
import struct
import subprocess
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from harness.checks import eventually

from .tools import ROOT, block_image, call

# The machines that can run the moving Region, by the last part of their addresses.
PAIR = {"left": 2, "right": 3}
VOLUMES = ("/srv/meridian", "/srv/meridian-backup")
# From linux/ext4.h: stops a file system without writing what is not synced.
EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, struct.pack("I", 2)
COROSYNC = """totem {{
  version: 2
  cluster_name: meridian
}}
system {{
  sched_rr: no
  move_to_root_cgroup: no
  allow_knet_handle_fallback: yes
}}
quorum {{
  provider: corosync_votequorum
  two_node: 1
}}
nodelist {{
{nodes}}}
"""
FENCING = """<primitive id="fencing" class="stonith" type="fence_machine"><instance_attributes id="fencing-settings">
<nvpair id="fencing-hosts" name="pcmk_host_list" value="left right"/></instance_attributes></primitive>"""
# What the Debian packages do when they are installed.
PREPARE = """useradd --system --user-group meridian
install -d -m 0750 -g meridian /etc/meridian
install -d -o hacluster -g haclient /var/lib/pacemaker /var/lib/pacemaker/cib /var/lib/pacemaker/pengine \
    /var/lib/pacemaker/cores /var/log/pacemaker"""


class Machines:
    """The machines of one test. `subnet` has the first three parts of their addresses."""

    def __init__(self, binary: str, subnet: str) -> None:
        self.binary, self.subnet, self.name = Path(binary).resolve(), subnet, f"meridian-standby-{os.getpid()}"
        self.undo, self.devices, self.power = ExitStack(), list[str](), threading.RLock()
        self.fenced: list[str] = []

    def __enter__(self) -> Self:
        with ExitStack() as undo:
            self.work = Path(undo.enter_context(tempfile.TemporaryDirectory(prefix="meridian-standby-")))
            (self.work / "fence").mkdir()
            (self.work / "prod").mkdir()
            self._make_image()
            undo.callback(call, "docker", "rmi", self.name)
            call("docker", "network", "create", "--internal", f"--subnet={self.subnet}.0/24", self.name)
            undo.callback(call, "docker", "network", "rm", self.name)
            self.devices = [self._make_device(str(number), undo) for number in range(len(VOLUMES))]
            self.undo = undo.pop_all()
        threading.Thread(target=self._fence, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.undo.close()

    def _make_device(self, name: str, undo: ExitStack) -> str:
        device = call("losetup", "--find", "--show", block_image(self.work / f"{name}.img"))
        undo.callback(call, "losetup", "--detach", device)
        return device

    def _make_image(self) -> None:
        root = self.work / "root"
        units = root / "etc/systemd/system"
        for folder in ("etc/systemd/system", "etc/corosync", "var/lib/corosync", "var/log", "var/tmp", "tmp", "opt"):
            (root / folder).mkdir(parents=True)
        for link in ("bin", "sbin", "lib", "lib64"):
            (root / link).symlink_to(f"usr/{link}")
        (root / "var/run").symlink_to("/run")
        (root / "tmp").chmod(0o1777)
        call(
            "cp", "--archive", *(f"/etc/{it}" for it in ("passwd", "group", "alternatives", "os-release")), root / "etc"
        )
        (root / "etc/machine-id").touch()
        shutil.copy(ROOT / "deploy/meridian-node.service", units)
        # systemd gives the unit a /proc of its own, which would show the boot ID that all containers share.
        (units / "meridian-node.service.d").mkdir()
        (units / "meridian-node.service.d/boot-id.conf").write_text(
            "[Service]\nBindReadOnlyPaths=/layer/boot_id:/proc/sys/kernel/random/boot_id\n"
        )
        (units / "machine.target").write_text("[Unit]\nWants=dbus.service systemd-journald.service\n")
        node = "  node {{\n    name: {0}\n    nodeid: {1}\n    ring0_addr: {2}.{1}\n  }}\n"
        nodes = "".join(node.format(name, last, self.subnet) for name, last in PAIR.items())
        (root / "etc/corosync/corosync.conf").write_text(COROSYNC.format(nodes=nodes))
        call("tar", "--create", "--file", self.work / "root.tar", "--directory", root, ".")
        call("docker", "import", self.work / "root.tar", self.name)

    def create(self, machine: str, last: int) -> None:
        """Starts a new machine. It finds the files of `meridian init` in /prod."""
        if machine in PAIR:
            storage = [f"--device={device}:/dev/drbd/by-res/meridian/{at}" for at, device in enumerate(self.devices)]
        else:
            # A backup folder on the file system of the data would be the finding `not-backed-up`.
            storage = ["--volume=/srv", f"--device={self._make_device(machine, self.undo)}:/dev/backup"]

        options = [
            *(f"--name={self.name}-{machine}", f"--hostname={machine}", f"--network={self.name}"),
            *(f"--ip={self.subnet}.{last}", "--tmpfs=/run", "--tmpfs=/layer:exec,dev,suid", "--shm-size=512m"),
            *("--cgroupns=private", "--env=container=docker", "--security-opt=apparmor=unconfined"),
            *("--cap-add=SYS_ADMIN", "--cap-add=NET_ADMIN", "--cap-add=IPC_LOCK", "--volume=/usr:/usr:ro"),
            *(f"--volume={Path(__file__).parent}:/test:ro", f"--volume={self.work}/prod:/prod:ro"),
            *(f"--volume={self.work}/fence:/fence", *storage),
        ]
        call("docker", "create", *options, self.name, "/bin/sh", "/test/boot")
        self.undo.callback(call, "docker", "rm", "--force", "--volumes", f"{self.name}-{machine}")
        call("docker", "cp", self.binary, f"{self.name}-{machine}:/opt/meridian")
        self.boot(machine)
        self.run(machine, PREPARE)
        if machine not in PAIR:
            self.run(machine, "mkdir /srv/meridian-backup; mount /dev/backup /srv/meridian-backup")

    def boot(self, machine: str) -> None:
        call("docker", "start", f"{self.name}-{machine}")
        self.until(machine, "systemctl is-active dbus")

    def join(self, machine: str) -> None:
        """Starts Pacemaker, as a machine of the pair would at boot."""
        self.run(machine, "systemctl start pacemaker")

    def form_pair(self) -> None:
        for machine in PAIR:
            self.join(machine)
        self.until_idle()
        self.run("left", f"cibadmin --create --scope resources --xml-text '{FENCING}'")

    def until_idle(self) -> None:
        """Waits until both machines are members and Pacemaker has nothing to do."""
        for machine in PAIR:
            self.until(machine, "crm_mon -1 | grep 'Online: . left right'")
        self.run("left", "crm_resource --wait")

    def run(self, machine: str, script: str) -> str:
        return call("docker", "exec", f"{self.name}-{machine}", "bash", "-ec", script)

    def succeeds(self, machine: str, script: str) -> bool:
        command = ["docker", "exec", f"{self.name}-{machine}", "bash", "-ec", script]
        return subprocess.run(command, capture_output=True, timeout=240).returncode == 0

    def until(self, machine: str, script: str) -> None:
        eventually(f"{machine}: {script}", lambda: self.succeeds(machine, script) or time.sleep(1), 180)

    def active(self) -> str:
        return self.run("left", "crm_resource --locate --quiet --resource meridian-node")

    def switch_off(self, machine: str) -> float:
        """Kills a machine. Its volumes keep only what was synced. Returns the time of the kill."""
        with self.power:
            process = call("docker", "inspect", "--format={{.State.Pid}}", f"{self.name}-{machine}")
            if process == "0":
                return time.monotonic()
            mounts = Path(f"/proc/{process}/mounts").read_text()
            # They keep the file systems from being unmounted cleanly.
            held = [os.open(f"/proc/{process}/root{it}", os.O_RDONLY) for it in VOLUMES if f" {it} ext4 " in mounts]
            began = time.monotonic()
            call("docker", "kill", f"{self.name}-{machine}")
            for folder in held:
                fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH)
                os.close(folder)
            return began

    def _fence(self) -> None:
        while self.work.exists():
            for request in self.work.glob("fence/*"):
                self.switch_off(request.name)
                self.fenced.append(request.name)
                request.unlink()
            time.sleep(0.1)
