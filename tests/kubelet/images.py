"""Builds the programs and the images of the pods, without a container registry."""

import importlib
import os
import shutil
import tempfile
from pathlib import Path

import yaml

from packages import bases, sources
from packages.tools import PREFIX, ROOT, WORK, call, from_conda

CHART = ROOT / "deploy/helm/meridian"
MANIFEST = ROOT / "deploy/kubernetes/application.yaml"
REPOSITORY = "registry.example.net/meridian"
VERSION = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
RCLONE = "rclone=1.73.3"
# The release 0.6, and the tag of its image.
FORMER_COMMIT = "9a4732b"
FORMER_TAG = "former"
# The directories with `meridian` of either version.
PRESENT_PROGRAMS = WORK / "present"
FORMER_PROGRAMS = WORK / "former"
# boto3 and what it imports.
LIBRARIES = ["boto3", "botocore", "dateutil", "jmespath", "s3transfer", "six", "urllib3"]


def build() -> dict[str, list[str]]:
    """Returns each image with the names under which pods ask for it."""
    bases.debian()
    for program, directory in [(sources.program(), PRESENT_PROGRAMS), (former_program(), FORMER_PROGRAMS)]:
        directory.mkdir(exist_ok=True)
        shutil.copy(program, directory / "meridian")

    pod = yaml.safe_load(MANIFEST.read_text())["spec"]["template"]["spec"]
    rclone = yaml.safe_load((CHART / "values.yaml").read_text())["bucket"]["image"]
    return {
        sources.IMAGE: [f"{REPOSITORY}:{VERSION}", pod["initContainers"][0]["image"]],
        former_image(): [f"{REPOSITORY}:{FORMER_TAG}"],
        clients_image(): [pod["containers"][0]["image"], rclone],
    }


def extract_former(directory: Path, *paths: str) -> None:
    """Writes these paths of the former release into the directory; by default all."""
    with tempfile.NamedTemporaryFile() as archive:
        call("git", "archive", "--output", archive.name, FORMER_COMMIT, *paths, cwd=ROOT)
        call("tar", "--extract", "--file", archive.name, "--directory", directory)


def former_program() -> Path:
    """Returns the binary of the former release, which an earlier run may have built."""
    if given := os.environ.get("MERIDIAN_RELEASED_BINARY"):
        return Path(given.split(":")[-1])

    kept = WORK / f"meridian-{FORMER_COMMIT}"
    if not kept.exists():
        with tempfile.TemporaryDirectory(dir=WORK) as source:
            extract_former(Path(source))
            call("cargo", "build", "--locked", "--target-dir=target", cwd=source, seconds=sources.BUILD_SECONDS)
            call("strip", "-o", kept, Path(source, "target/debug/meridian"))
    return kept


def former_image() -> str:
    with tempfile.TemporaryDirectory() as context:
        shutil.copy(FORMER_PROGRAMS / "meridian", context)
        return docker_build("former", context, f"FROM {sources.IMAGE}\nCOPY meridian /usr/bin/meridian")


def clients_image() -> str:
    """Returns one image for both the application and the Jobs, which name their own command."""
    with tempfile.TemporaryDirectory() as context:
        application = Path(context, "application")
        application.mkdir()
        shutil.copy(Path(__file__).with_name("orders.py"), application)
        for library in LIBRARIES:
            module = importlib.import_module(library)
            file = Path(str(module.__file__))
            call("cp", "--recursive", file.parent if file.name == "__init__.py" else file, application)
        shutil.copy(from_conda(RCLONE) / "rclone", context)

        instructions = [
            f"FROM {bases.with_packages('meridian-test/python', 'python3')}",
            "COPY rclone /usr/bin/rclone",
            "COPY application /application",
            "ENV AWS_EC2_METADATA_DISABLED=true",
            'CMD ["python3", "-u", "/application/orders.py"]',
        ]
        return docker_build("clients", context, "\n".join(instructions))


def docker_build(name: str, context: str, instructions: str) -> str:
    image = f"{PREFIX}/{name}"
    Path(context, "Dockerfile").write_text(instructions + "\n")
    call("docker", "build", "--force-rm", "--tag", image, context, env=os.environ | sources.BUILDER)
    return image
