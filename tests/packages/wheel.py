"""The wheel, in an environment without Rust: `python -m packages.wheel MERIDIAN`."""

import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

from harness import page
from harness.checks import claim, equal, holds, run

from .tools import COMMAND_SECONDS, ROOT, attempt, call

PYTEST, MOTO = "pytest==9.2.0", "moto[s3,server]==5.2.8"
work = tempfile.TemporaryDirectory()
HOME = Path(work.name)
# pip needs the settings for its index.
OF_PIP = {name: value for name, value in os.environ.items() if name.startswith("PIP_") or name == "HOME"}
ENVIRONMENT = {"PATH": f"{HOME}/venv/bin:/usr/bin:/bin", "HOME": str(HOME), "AWS_EC2_METADATA_DISABLED": "true"}
# A user's own tests: the first one leaves faults behind.
LEAVES_FAULTS = """
def test_first(meridian):
    meridian.run("chaos", "kill", "eu-west-1")
    meridian.run("chaos", "throttle", "us-east-1")

def test_second(meridian):
    for region in meridian.regions:
        meridian.client(region).encrypt(KeyId="alias/app", Plaintext=b"x")
"""


def install(environment: Path, *packages: object, **variables: str) -> None:
    if not environment.exists():
        call("/usr/bin/python3", "-m", "venv", environment)
    pip = [environment / "bin/pip", "install", "--quiet", "--disable-pip-version-check"]
    call(*pip, *packages, env=ENVIRONMENT | OF_PIP | variables)


@claim
def it_takes_the_user_from_pip_install_to_a_verdict() -> None:
    (HOME / "licenses").write_text(call(ROOT / "deploy/libraries", "licenses"))
    call(ROOT / "deploy/wheel", sys.argv[1], HOME / "licenses", HOME)
    (wheel,) = HOME.glob("meridian_kms-*-py3-none-manylinux_2_34_*.whl")
    shutil.copytree(ROOT / "examples", HOME / "examples")
    equal(shutil.which("cargo", path=ENVIRONMENT["PATH"]), None, "Rust on the PATH")

    began = time.monotonic()
    install(HOME / "venv", wheel, PYTEST)
    installed = time.monotonic()
    holds("4 passed" in call("pytest", "examples/with_pytest", cwd=HOME, env=ENVIRONMENT), "the example's tests pass")
    tested = time.monotonic()
    scenario = ["meridian", "chaos", "run", "region-outage", "--repeat", "--", "python", "examples/job.py"]
    holds("\nPassed: region-outage\n" in call(*scenario, cwd=HOME, env=ENVIRONMENT), "the job passes")

    ended = time.monotonic()
    times = f"install {installed - began:.0f} s, tests {tested - installed:.0f} s, verdict {ended - tested:.0f} s"
    print(f"        {wheel.stat().st_size / 1e6:.0f} MB; {times}; {ended - began:.0f} s in all")


@claim
def faults_end_with_their_test_and_a_mistake_in_the_seed_is_shown() -> None:
    (HOME / "own").mkdir()
    (HOME / "own/test_own.py").write_text(LEAVES_FAULTS)
    (HOME / "own/test_page.py").write_text(page.blocks(ROOT / "docs/pytest.md", "python")[0])
    for options in ["", "--tls --agent"]:
        command = ["pytest", "-o", f"meridian_options={options}"]
        holds("3 passed" in call(*command, cwd=HOME / "own", env=ENVIRONMENT | {"AWS_PROFILE": "absent"}), options)

    (HOME / "own/keys.toml").write_text("[[key]]\nalias = 'alias/a'\n")
    refused = attempt("pytest", "-o", "meridian_seed=keys.toml", cwd=HOME / "own", env=ENVIRONMENT)
    holds(refused.returncode == 4 and "keys.toml: line 2" in refused.stderr, refused.stderr)


@claim
def the_examples_run_as_printed() -> None:
    install(HOME / "venv", MOTO)
    page.follow(ROOT / "examples/README.md", HOME, ENVIRONMENT, COMMAND_SECONDS, "In the tests that you have")


@claim
def it_installs_from_a_git_url() -> None:
    """The program is given, because the step `release` has compiled it the same way."""
    url = f"git+{ROOT.as_uri()}"
    install(HOME / "from-git", "--no-deps", url, MERIDIAN_BINARY=str(Path(sys.argv[1]).resolve()))
    equal(call(HOME / "from-git/bin/meridian", "--version"), call(sys.argv[1], "--version"))


if __name__ == "__main__":
    sys.exit(run("the wheel"))
