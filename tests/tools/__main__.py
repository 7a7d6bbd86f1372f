"""`python -m tools MERIDIAN [PART...]`; all parts by default.

A part is a module of this package that defines `run(binary, prefix)`. It runs in namespaces of its own, with loopback
as its only network, in an empty directory, and with the environment of `environment`. Its processes end with it.

The tools come from conda-forge. MERIDIAN_TOOLS_PREFIX names a conda prefix that has them already.
"""

import importlib
import os
import pkgutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from harness import checks
from harness.alone import MARK, alone
from packages.tools import from_conda

PACKAGES = (
    "opentofu=1.11.5",
    "terraform=1.15.5",
    "terraform-provider-aws=6.46.0",
    "vault=2.0.1",
    "cosign=3.0.4",
    "go-sops=3.13.1",
    "kubernetes-server=1.34.3",
    "kubernetes-client=1.34.3",
    "etcd=3.4.16",
    "rclone=1.73.3",
)
PREFIX = "MERIDIAN_TOOLS_PREFIX"
# Set for the process that runs a single part.
PART = "MERIDIAN_TOOLS_PART"
# No update checks, no telemetry, and no look-ups of instance metadata.
OFFLINE = {
    "CHECKPOINT_DISABLE": "1",
    "SOPS_DISABLE_VERSION_CHECK": "1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "OTEL_SDK_DISABLED": "true",
}

Part = Callable[[Path, Path], None]


def parts() -> dict[str, Part]:
    names = [module.name for module in pkgutil.iter_modules([str(Path(__file__).parent)]) if module.name != "__main__"]
    found = {name: getattr(importlib.import_module(f"tools.{name}"), "run", None) for name in names}
    return {name: run for name, run in found.items() if run and run.__module__ == f"tools.{name}"}


def environment(binary: Path, prefix: Path, home: str) -> dict[str, str]:
    """Returns an environment without the credentials, proxies and configuration of this machine."""
    programs = [binary.parent, Path(sys.executable).parent, prefix / "bin", os.environ["PATH"]]
    own = {name: value for name, value in os.environ.items() if name.startswith(("MERIDIAN_", "PYTHON"))}
    places = {"HOME": home, "TMPDIR": home, "XDG_RUNTIME_DIR": home}
    search = os.pathsep.join(os.path.abspath(place) for place in own.get("PYTHONPATH", "").split(os.pathsep))
    return own | places | OFFLINE | {"PATH": os.pathsep.join(map(str, programs)), "PYTHONPATH": search}


def run_alone(binary: Path, name: str) -> int:
    alone("tools")
    part, prefix = parts()[name], Path(os.environ[PREFIX])

    @checks.claim
    def the_examples_work_as_printed() -> None:
        part(binary, prefix)

    with tempfile.TemporaryDirectory(prefix="meridian-", ignore_cleanup_errors=True) as home:
        clean = environment(binary, prefix, home)
        os.environ.clear()
        os.environ.update(clean)
        tempfile.tempdir = home
        os.chdir(home)
        return checks.run(f"{name}, {binary}")


def main(binary: Path, names: list[str]) -> int:
    if PART in os.environ:
        return run_alone(binary, os.environ[PART])
    known = parts()
    if unknown := set(names) - set(known):
        sys.exit(f"no such part: {', '.join(sorted(unknown))} ({' '.join(known)})")
    prefix = os.path.abspath(os.environ.get(PREFIX) or from_conda(*PACKAGES).parent)
    outside = {name: value for name, value in os.environ.items() if name != MARK}
    command = [sys.executable, "-m", "tools", binary]
    runs = [subprocess.run(command, env=outside | {PREFIX: prefix, PART: name}, check=False) for name in names or known]
    return int(not runs or any(done.returncode for done in runs))


sys.exit(main(Path(sys.argv[1]).absolute(), sys.argv[2:]) if len(sys.argv) > 1 else __doc__)
