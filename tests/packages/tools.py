"""Runs programs, and installs those that the machine lacks."""

import os
import shutil
import subprocess
from pathlib import Path

from harness.checks import fail

ROOT = Path(__file__).resolve().parents[2]
# Installed programs and the copy of the sources.
WORK = Path(os.environ.get("MERIDIAN_PACKAGES_WORK", Path.home() / ".cache/meridian-ci/ci/packages")).resolve()
# Begins the names of containers, networks, volumes and images.
PREFIX = os.environ.get("MERIDIAN_PACKAGES_PREFIX", "meridian-test")
# The first of ten ports on loopback.
PORT = int(os.environ.get("MERIDIAN_PACKAGES_PORT", "18710"))
# Far more than a command needs, also on a busy machine.
COMMAND_SECONDS = 600
# Packages of conda-forge. The workflow names the same versions.
HELM = "kubernetes-helm=4.2.0"
MDBOOK = "mdbook=0.5.2"


def attempt(*command: object, seconds: int = COMMAND_SECONDS, **options: object) -> subprocess.CompletedProcess[str]:
    """Runs a command, whatever its exit code."""
    if "input" not in options:
        options.setdefault("stdin", subprocess.DEVNULL)
    words = [str(word) for word in command]
    return subprocess.run(words, capture_output=True, text=True, timeout=seconds, check=False, **options)


def call(*command: object, **options: object) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    done = attempt(*command, **options)
    if done.returncode:
        fail(f"{' '.join(done.args)}\nended with {done.returncode}\n{done.stdout[-4000:]}{done.stderr[-4000:]}")
    return done.stdout.strip()


def from_debian(program: str) -> None:
    """Installs the Debian package of a program with the same name."""
    if not shutil.which(program):
        call("apt-get", "update", "-qq")
        call("apt-get", "install", "-y", "-qq", program)


def from_conda(*packages: str) -> Path:
    """Installs packages of conda-forge, given as NAME=VERSION. Returns the directory of their programs."""
    place = WORK / "conda" / "+".join(packages).replace("=", "-")
    if not (place / "ready").exists():
        if not shutil.which("micromamba"):
            fail(f"micromamba is needed to install {', '.join(packages)}")
        shutil.rmtree(place, ignore_errors=True)
        call("micromamba", "create", "--yes", "--quiet", "--prefix", place, "--channel", "conda-forge", *packages)
        (place / "ready").touch()
    return place / "bin"


def install_compose(home: Path) -> None:
    """Gives the user with this home directory the command `docker compose`."""
    plugins = home / ".docker/cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(from_conda("docker-compose=2.40.1") / "docker-compose")
