"""A clean clone of the last commit, and the image that deploy/Dockerfile builds from it."""

import os
import re
import shutil
from pathlib import Path

from . import bases
from .tools import PREFIX, ROOT, WORK, call

CLONE = WORK / "clone"
IMAGE = f"{PREFIX}/node"
PREBUILT = os.environ.get("MERIDIAN_TEST_BINARY")
# A release build on two busy cores.
BUILD_SECONDS = 2 * 3600
# Needs no plugin. Compose uses the same builder, and so reuses the stages.
BUILDER = {"DOCKER_BUILDKIT": "0"}


def build_arguments() -> dict[str, str]:
    """Returns the build arguments of the Dockerfile. The profile is that of deploy/release."""
    rust = bases.debian() if PREBUILT else bases.rust()
    return {"RUST_IMAGE": rust, "DEBIAN_IMAGE": bases.debian(), "MERIDIAN_PROFILE": "dist"}


def clone() -> None:
    shutil.rmtree(CLONE, ignore_errors=True)
    # With one branch, the clone that deploy/release makes has the same references, so Docker compiles only once.
    call("git", "clone", "--quiet", "--single-branch", ROOT, CLONE)
    if PREBUILT:
        shutil.copy(PREBUILT, CLONE / "crates/prebuilt")
        (CLONE / "crates/licenses").write_text(call(CLONE / "deploy/libraries", "licenses") + "\n")
        file = CLONE / "deploy/Dockerfile"
        copies = "COPY crates/prebuilt /meridian\nCOPY crates/licenses /THIRD-PARTY-LICENSES"
        text, count = re.subn(r"COPY \. \.\nRUN cargo (.*\\\n)*.*", copies, file.read_text())
        assert count == 1, "the Dockerfile has no build stage to replace"
        file.write_text(text)
        # deploy/release builds only what is committed.
        author = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
        call("git", "add", "--all", cwd=CLONE)
        call("git", *author, "commit", "--quiet", "--message=Use a prebuilt binary", cwd=CLONE)


def program() -> Path:
    """Builds the image, and returns a copy of its program."""
    clone()
    arguments = [f"--build-arg={name}={value}" for name, value in build_arguments().items()]
    build = ["docker", "build", "--force-rm", "--file", "deploy/Dockerfile", "--tag", IMAGE, *arguments, "."]
    call(*build, cwd=CLONE, env=os.environ | BUILDER, seconds=BUILD_SECONDS)
    container = call("docker", "create", IMAGE)
    try:
        call("docker", "cp", f"{container}:/usr/bin/meridian", WORK / "meridian")
    finally:
        call("docker", "rm", container)
    return WORK / "meridian"
