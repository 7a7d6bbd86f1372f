"""A virtual machine of QEMU with BusyBox. All of its files are in its memory, and so in its snapshots."""

import json
import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.checks import equal, eventually, fail
from harness.cluster import die_with_parent
from packages.tools import call

# Where Debian's packages of QEMU, the kernel and BusyBox are installed or unpacked.
PACKAGES = Path(os.environ.get("MERIDIAN_VM_ROOT", "/")).absolute()
BUSYBOX = PACKAGES / "bin/busybox"
NETWORK_MODULES = ["virtio_pci", "virtio_net"]
# These skip the checks that are slow or unreliable on an emulated processor.
KERNEL_OPTIONS = "console=ttyS0 quiet mitigations=off no_timer_check cryptomgr.notests tsc=reliable"
SHELL_PORT = 2300
MONITOR_PORT = 2301
# Far more than a boot or the start of a node needs without KVM, also on a busy machine.
PATIENCE_SECONDS = 300
EXIT_MARK = "exit code: "

# The addresses are the defaults of QEMU's user network.
INIT = f"""#!/bin/busybox sh
export PATH=/bin
/bin/busybox --install -s /bin
mkdir -p /proc /dev
mount -t proc proc /proc
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod $module; done

ip link set lo up
ip link set eth0 up
ip address add 10.0.2.15/24 dev eth0
ip route add default via 10.0.2.2

nc -ll -p {SHELL_PORT} -e sh &
until netstat -ltn | grep -q :{SHELL_PORT}; do sleep 1; done
echo booted
wait
"""


class Machine:
    """A machine whose ports are forwarded from an address of this network."""

    def __init__(self, work: Path, address: str, ports: list[int], memory_mib: int = 1024) -> None:
        self.work = work
        self.address = address
        self.ports = [*ports, SHELL_PORT]
        self.memory_mib = memory_mib
        self.kernel = max(PACKAGES.glob("boot/vmlinuz-*-cloud-amd64"))
        self.console = work / "console.log"
        self.process: subprocess.Popen[bytes] | None = None

    def boot(self, binary: str | None, directories: list[Path], modules: list[str]) -> None:
        """Starts the machine with a copy of the program, and with copies of the directories under their own paths."""
        self._build_image(binary, directories, [*NETWORK_MODULES, *modules])
        # The machine has no disk, but QEMU stores snapshots in one.
        call("qemu-img", "create", "-f", "qcow2", self.work / "snapshots", "1M")

        self.console.touch()
        self._start_qemu()
        eventually("the machine has booted", self._has_booted, PATIENCE_SECONDS)
        self._set_clock()

    def power_off(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait(PATIENCE_SECONDS)

    def run(self, command: str) -> str:
        """Returns the output of a shell command that must succeed."""
        output = ""
        with socket.create_connection((self.address, SHELL_PORT), PATIENCE_SECONDS) as shell:
            shell.sendall(f"(set -e; {command}\n) 2>&1 </dev/null; printf '\\n{EXIT_MARK}%s\\n' $?; exit\n".encode())
            for line in shell.makefile():
                if line == f"{EXIT_MARK}0\n":
                    return output.strip()
                output += line
                if line.startswith(EXIT_MARK):
                    break
        return fail(f"in the machine: {command.splitlines()[0]}\n{output}")

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._monitor("stop")
        try:
            yield
        finally:
            self._monitor("cont")

    def save_snapshot(self) -> None:
        self._monitor("savevm earlier")
        self._set_clock()

    def load_snapshot(self) -> None:
        # A new process has none of the later network connections.
        self.power_off()
        self._start_qemu("-loadvm", "earlier", "-S")
        eventually("QEMU listens", self._is_listening, PATIENCE_SECONDS)
        self._monitor("cont")
        self._set_clock()

    def _in_loading_order(self, names: list[str]) -> list[Path]:
        """Returns the files of kernel modules, each after those that it needs."""
        directory = PACKAGES / "lib/modules" / self.kernel.name.removeprefix("vmlinuz-")
        files = []
        for name in names:
            file = next(directory.rglob(f"{name}.ko"))
            needed = re.search(rb"\0depends=([^\0]*)", file.read_bytes())[1].decode()
            files += [*self._in_loading_order(re.findall(r"[^,]+", needed)), file]
        return list(dict.fromkeys(files))

    def _build_image(self, binary: str | None, directories: list[Path], modules: list[str]) -> None:
        root = self.work / "root"
        files = {"bin/busybox": BUSYBOX}
        files |= {f"modules/{number:02}.ko": file for number, file in enumerate(self._in_loading_order(modules))}
        if binary:
            files |= {library: Path("/", library) for library in re.findall(r"/(\S+)", call("ldd", binary))}
        for place, source in files.items():
            (root / place).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, root / place)

        for directory in directories:
            shutil.copytree(directory, root / directory.relative_to("/"))
        if binary:
            call("strip", "-o", root / "bin/meridian", binary)
        (root / "init").write_text(INIT)
        (root / "init").chmod(0o755)

        names = "".join(f"{path.relative_to(root)}\n" for path in sorted(root.rglob("*")))
        call(BUSYBOX, "cpio", "-o", "-H", "newc", "-F", self.work / "initrd", input=names, cwd=root)
        shutil.rmtree(root)

    def _start_qemu(self, *options: str) -> None:
        forwarded = "".join(f",hostfwd=tcp:{self.address}:{port}-:{port}" for port in self.ports)
        command = [PACKAGES / "usr/bin/qemu-system-x86_64", "-nodefaults", "-display", "none", *options]
        command += ["-m", str(self.memory_mib), "-cpu", "Westmere,+rdrand", "-L", PACKAGES / "usr/share/seabios"]
        command += ["-kernel", self.kernel, "-initrd", self.work / "initrd", "-append", KERNEL_OPTIONS]
        command += ["-drive", f"if=none,file={self.work / 'snapshots'}", "-serial", f"file:{self.console}"]
        command += ["-netdev", f"user,id=net,ipv6=off{forwarded}", "-device", "virtio-net-pci,netdev=net,romfile="]
        command += ["-qmp", f"tcp:{self.address}:{MONITOR_PORT},server=on,wait=off"]

        libraries = PACKAGES / "usr/lib/x86_64-linux-gnu"
        environment = {
            "LD_LIBRARY_PATH": f"{libraries}:{PACKAGES / 'lib/x86_64-linux-gnu'}",
            "QEMU_MODULE_DIR": str(libraries / "qemu"),
        }
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, preexec_fn=die_with_parent)

    def _check_running(self) -> None:
        if self.process.poll() is not None:
            fail(f"QEMU has exited with code {self.process.returncode}\n{self.console.read_text()}")

    def _has_booted(self) -> bool:
        self._check_running()
        return "booted" in self.console.read_text()

    def _is_listening(self) -> bool:
        self._check_running()
        with socket.socket() as probe:
            probe.settimeout(PATIENCE_SECONDS)
            return probe.connect_ex((self.address, MONITOR_PORT)) == 0

    def _monitor(self, command: str) -> None:
        """Runs a command of QEMU's monitor that prints nothing if it succeeds."""
        request = {"execute": "human-monitor-command", "arguments": {"command-line": command}, "id": 1}
        with socket.create_connection((self.address, MONITOR_PORT), PATIENCE_SECONDS) as monitor:
            monitor.sendall(f'{{"execute": "qmp_capabilities"}}\n{json.dumps(request)}\n'.encode())
            answer = next(message for message in map(json.loads, monitor.makefile()) if "id" in message)
        equal(answer, {"return": "", "id": 1}, command)

    def _set_clock(self) -> None:
        # The first connection after a pause can take seconds, which would make the time stale.
        self.run("true")
        self.run(f"date -s @{round(time.time())}")
