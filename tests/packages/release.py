"""Runs deploy/release in the clone, and uses its files outside of any checkout.

MERIDIAN_RELEASE names a directory with files of this commit, which are used instead.
"""

import json
import os
import sys
import tempfile
import zipfile
from pathlib import Path

from harness.checks import claim, equal, holds, run

from . import bases
from .sources import BUILD_SECONDS, BUILDER, CLONE, PREBUILT, build_arguments
from .tools import HELM, MDBOOK, ROOT, attempt, call, from_conda

LICENSES = "THIRD-PARTY-LICENSES"
work = tempfile.TemporaryDirectory()
GIVEN = os.environ.get("MERIDIAN_RELEASE")
OUT = Path(GIVEN).resolve() if GIVEN else Path(work.name, "release")


def file(pattern: str) -> Path:
    (found,) = OUT.glob(pattern)
    return found


def unpacked(pattern: str) -> Path:
    directory = Path(tempfile.mkdtemp(dir=work.name))
    call("tar", "--extract", "--file", file(pattern), "--directory", directory, "--strip-components=1")
    return directory


def a_checkout_with_changes_is_refused() -> None:
    (CLONE / "stray").touch()
    refused = attempt(CLONE / "deploy/release", OUT)
    (CLONE / "stray").unlink()
    holds("not committed" in refused.stderr and not OUT.exists(), refused.stderr)


def one_command_builds_the_release() -> None:
    path = f"{os.environ['PATH']}:{from_conda(MDBOOK)}:{from_conda(HELM)}"
    environment = os.environ | BUILDER | build_arguments() | {"PATH": path}
    call(CLONE / "deploy/release", OUT, env=environment, seconds=BUILD_SECONDS)


if not GIVEN:
    claim(a_checkout_with_changes_is_refused)
    claim(one_command_builds_the_release)


@claim
def every_file_has_its_checksum() -> None:
    equal(call("sha256sum", "--check", "SHA256SUMS", cwd=OUT).count(": OK"), 7)
    holds((unpacked("*-manual.tar.gz") / "index.html").exists(), "the manual has a first page")
    holds((unpacked("*-chart.tgz") / "Chart.yaml").exists(), "the chart has its description")


@claim
def each_artefact_with_the_binary_has_the_licence_of_every_library() -> None:
    texts = (unpacked("meridian-*[0-9]-linux-*.tar.gz") / LICENSES).read_text()
    libraries = json.loads(file("*.cdx.json").read_text())["components"]
    holds(
        {"openraft", "sled", "aws-lc-sys"} <= {library["name"] for library in libraries}, "the SBOM has the libraries"
    )
    equal([it["name"] for it in libraries if f"======== {it['name']} {it['version']} " not in texts], [])
    call("dpkg", "--extract", file("*.deb"), Path(work.name, "package"))
    equal(Path(work.name, "package/usr/share/doc/meridian", LICENSES).read_text(), texts)
    image = call("docker", "load", "--input", file("*-image-*")).split()[-1]
    container = call("docker", "create", image)
    call("docker", "cp", f"{container}:/usr/share/doc/meridian/{LICENSES}", work.name)
    call("docker", "rm", container)
    equal(Path(work.name, LICENSES).read_text(), texts)


@claim
def the_package_has_the_pages_that_messages_cite() -> None:
    listing = call("dpkg", "--contents", file("*.deb"))
    for page in ("docs/health.md", "examples/standby.md"):
        holds(f"/usr/share/doc/meridian/{page}" in listing, f"the package has {page}")


@claim
def the_archive_runs_the_tour_and_starts_on_a_bare_debian() -> None:
    tree = unpacked("meridian-*[0-9]-linux-*.tar.gz")
    for name in ["completions/meridian.bash", "proto/meridian/kms/v1/kms.proto"]:
        holds((tree / name).stat().st_size > 0, f"the archive has {name}")
    mount = f"--volume={tree}:/opt:ro"
    version = call("docker", "run", "--rm", "--network=none", mount, bases.debian(), "/opt/meridian", "--version")
    holds(PREBUILT or call("git", "rev-parse", "HEAD", cwd=ROOT)[:12] in version, f"{version} names the commit")
    call(sys.executable, "-m", "acceptance.tour", tree / "meridian")


@claim
def the_wheel_has_the_program_of_the_archive_and_the_licences() -> None:
    tree = unpacked("meridian-*[0-9]-linux-*.tar.gz")
    with zipfile.ZipFile(file("meridian_kms-*-manylinux_2_34_*.whl")) as wheel:
        for name in ["meridian", LICENSES]:
            (packed,) = [path for path in wheel.namelist() if path.endswith(f"/{name}")]
            holds(wheel.read(packed) == (tree / name).read_bytes(), f"the wheel has {name}")


@claim
def the_image_and_the_installed_package_run_the_program_of_the_archive() -> None:
    version = call(unpacked("meridian-*[0-9]-linux-*.tar.gz") / "meridian", "--version")
    offline = ["docker", "run", "--rm", "--network=none"]

    image = call("docker", "load", "--input", file("*-image-*")).split()[-1]
    equal(call(*offline, image, "--version"), version)

    machine = bases.with_packages("meridian-test/installer", "init-system-helpers passwd procps")
    install = f"dpkg --install /opt/{file('*.deb').name} >&2 && meridian --version"
    equal(call(*offline, f"--volume={OUT}:/opt:ro", machine, "sh", "-c", install), version)


if __name__ == "__main__":
    sys.exit(run("the release"))
