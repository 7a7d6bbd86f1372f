"""Base images made from this machine's Debian mirror and Rust toolchain, so that no container registry is needed."""

import platform
import shutil
import ssl
import tempfile
from pathlib import Path

from .tools import ROOT, attempt, call, from_debian

DEBIAN = "meridian-test/debian"
BUILD_SECONDS = 3600


def exists(image: str) -> bool:
    return attempt("docker", "image", "inspect", image).returncode == 0


def debian() -> str:
    """Returns a minimal image of this machine's Debian release."""
    if not exists(DEBIAN):
        from_debian("debootstrap")
        call("apt-get", "update", "-qq")
        release = platform.freedesktop_os_release()["VERSION_CODENAME"]
        mirror = call("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Codename: {release}", "Origin: Debian")
        with tempfile.TemporaryDirectory() as work:
            root, archive = Path(work, "root"), Path(work, "root.tar")
            options = ["--variant=minbase", "--include=ca-certificates"]
            call("debootstrap", *options, release, root, mirror.split()[0], seconds=BUILD_SECONDS)
            call("tar", "--create", "--file", archive, "--exclude=*.deb", "--directory", root, ".")
            call("docker", "import", archive, DEBIAN)
    return DEBIAN


def with_packages(name: str, packages: str, instructions: str = "", context: Path | None = None) -> str:
    """Returns the image `name`: Debian with these packages and further instructions of a Dockerfile."""
    if not exists(name):
        install = f"apt-get update && apt-get install --yes --no-install-recommends {packages}"
        with tempfile.TemporaryDirectory() as empty:
            context = context or Path(empty)
            (context / "Dockerfile").write_text(f"FROM {debian()}\nRUN {install}\n{instructions}\n")
            call("docker", "build", "--force-rm", "--tag", name, context, seconds=BUILD_SECONDS)
    return name


def rust() -> str:
    """Returns an image with the project's Rust toolchain, which trusts the authorities that this machine trusts."""
    name = "meridian-test/rust:" + call("rustc", "--version", cwd=ROOT).split()[1]
    if exists(name):
        return name
    toolchain = Path(call("rustc", "--print", "sysroot", cwd=ROOT))
    with tempfile.TemporaryDirectory() as work:
        for part in ["bin", "lib", "share/doc/rust/licenses"]:
            shutil.copytree(toolchain / part, Path(work, "rust", part), symlinks=True)
        shutil.copy(ssl.get_default_verify_paths().cafile, Path(work, "trusted.pem"))
        copies = "COPY rust /usr/local\nCOPY trusted.pem /etc/ssl/certs/ca-certificates.crt"
        return with_packages(name, "gcc libc6-dev", copies, Path(work))
