"""The container of `one-node-kubernetes`. It has no network, and is the administrator's machine too."""

import json
import os
import pty
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from harness.checks import fail
from packages.tools import COMMAND_SECONDS, HELM, PREFIX, ROOT, WORK, attempt, call, from_conda

from .images import PRESENT_PROGRAMS, RCLONE

NAME = f"{PREFIX}-kubernetes"
SCRIPT = Path(__file__).with_name("one-node-kubernetes")
KUBERNETES = from_conda(HELM, "etcd=3.4.16", *(f"kubernetes-{part}=1.34.3" for part in ["server", "node", "client"]))
# Debian's Prometheus lacks the discovery for Kubernetes.
CLIENTS = [from_conda(RCLONE), from_conda("prometheus=2.34.0"), Path(sys.executable).parent]
# The working directory of all commands, at the same path inside and outside the container.
HOME = WORK / "administrator"
# The address at which pods reach a program on the node.
ADDRESS = "10.244.0.1"
# The Debian packages that the script needs besides Docker, by one of their files.
PACKAGES = {
    "/usr/sbin/dnsmasq": "dnsmasq-base",
    "/usr/lib/cni/bridge": "containernetworking-plugins",
    "/usr/sbin/ip": "iproute2",
    "/usr/bin/curl": "curl",
}

# What to do when a command prints a line with this text.
Reactions = Mapping[str, Callable[[], object]]

# The variables of all commands. A part changes them as an operator would.
variables = {"HOME": str(HOME), "AWS_CONFIG_FILE": str(HOME / "prod/aws.config")}


def use_programs(directory: Path) -> None:
    """Selects the directory from which commands take `meridian`."""
    variables["PATH"] = ":".join(map(str, [directory, KUBERNETES, *CLIENTS, "/usr/sbin", "/usr/bin"]))


def script(*arguments: str) -> None:
    shared = ":".join([str(ROOT), str(WORK), sys.prefix, sys.base_prefix])
    settings = {"NODE": NAME, "TOOLS": str(KUBERNETES.parent), "SHARE": shared}
    call(SCRIPT, *arguments, cwd=HOME, env=os.environ | settings)


def start(images: dict[str, list[str]]) -> None:
    """Starts Kubernetes with these images, each under its further names."""
    if missing := [package for file, package in PACKAGES.items() if not Path(file).exists()]:
        call("apt-get", "update", "-qq")
        call("apt-get", "install", "-y", "-qq", "--no-install-recommends", *missing)

    remove()
    use_programs(PRESENT_PROGRAMS)
    script("up")
    script("load", *images)
    for image, names in images.items():
        shell(f"ctr --namespace k8s.io images tag --force docker.io/{image}:latest {' '.join(names)}")


def remove() -> None:
    HOME.mkdir(parents=True, exist_ok=True)
    script("down")
    empty_home()


def empty_home() -> None:
    """Deletes the files in the working directory. The directory itself is a mount of the container."""
    for path in HOME.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()


def docker_exec(commands: str, *options: str) -> list[str]:
    environment = [f"--env={name}={value}" for name, value in variables.items()]
    return [
        "docker",
        "exec",
        *options,
        f"--workdir={HOME}",
        *environment,
        NAME,
        "bash",
        "-eo",
        "pipefail",
        "-c",
        commands,
    ]


def shell(commands: str) -> str:
    """Runs commands of which none may fail, and returns their standard output."""
    done = attempt(*docker_exec(commands))
    if done.returncode:
        fail(f"{commands}\nexited with code {done.returncode}\n{done.stdout[-4000:]}{done.stderr[-4000:]}")
    return done.stdout.strip()


def succeeds(commands: str) -> bool:
    return attempt(*docker_exec(commands)).returncode == 0


def serve(command: str) -> None:
    """Starts a server that ends with the container."""
    call(*docker_exec(f"exec {command} >>/var/log/servers.log 2>&1", "--detach"))


def at_terminal(commands: str, reactions: Reactions | None = None) -> str:
    """Runs commands at a terminal, and answers each question with yes. None may fail. Returns their output."""
    keyboard, terminal = pty.openpty()
    limited = ["timeout", "--foreground", str(COMMAND_SECONDS), *docker_exec(commands, "-it", "--env=NO_COLOR=1")]
    all_reactions = {"Type yes to continue": lambda: os.write(keyboard, b"yes\n"), **(reactions or {})}

    output = ""
    with subprocess.Popen(
        limited, stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        assert process.stdout
        for line in process.stdout:
            output += line
            for text, react in all_reactions.items():
                if text in line:
                    react()
    os.close(keyboard)
    os.close(terminal)

    if process.returncode:
        fail(f"{commands}\nexited with code {process.returncode}\n{output[-4000:]}")
    return output.strip()


def get(context: str, resource: str) -> Any:
    """Returns what `kubectl get` prints as JSON."""
    return json.loads(shell(f"kubectl --context {context} get {resource} --output json"))
