"""Puts the program into the wheel. Without MERIDIAN_BINARY, as in an installation from Git, Cargo builds it first."""

import json
import os
import shutil
import subprocess
import sys
import sysconfig
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from packaging import tags


def build(root: str) -> str:
    """Builds the program, and returns its path."""
    if not shutil.which("cargo"):
        raise RuntimeError("an installation from Git needs Rust and a C compiler; the wheel of a release needs neither")
    command = ["cargo", "build", "--release", "--locked", "--message-format=json-render-diagnostics"]
    messages = subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE, text=True).stdout
    programs: list[str] = [it["executable"] for it in map(json.loads, messages.splitlines()) if it.get("executable")]
    return programs[-1]


def this_platform() -> str:
    """Returns the platform tag of this machine. On macOS, `sysconfig` names the system that Python was built for."""
    if sys.platform == "darwin":
        return next(iter(tags.mac_platforms()))
    return sysconfig.get_platform().replace("-", "_").replace(".", "_")


class ProgramHook(BuildHookInterface[Any]):
    """Adds the program and the licences of its libraries, and tags the wheel for its platform."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        platform = os.environ.get("MERIDIAN_WHEEL_PLATFORM") or this_platform()
        build_data["tag"] = f"py3-none-{platform}"
        build_data["pure_python"] = False

        build_data["shared_scripts"][os.environ.get("MERIDIAN_BINARY") or build(self.root)] = "meridian"
        if licenses := os.environ.get("MERIDIAN_LICENSES"):
            build_data["extra_metadata"][licenses] = "THIRD-PARTY-LICENSES"
