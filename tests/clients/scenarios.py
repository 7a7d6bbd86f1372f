"""Runs `docs/chaos.md` as printed, and programs against the built-in scenarios: `python -m scenarios MERIDIAN`.

Runs wait most of the time, so several go side by side. `--picture FILE` renews the picture of the report instead.
With `--agent` it runs the plain program behind the agent in every scenario instead.
"""

import json
import os
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from console.browser import Browser
from harness.alone import alone
from harness.checks import about, claim, equal, holds, run
from harness.page import blocks, follow, sections

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs" / "chaos.md"
SIDE_BY_SIDE = 4
# Far more than a run needs, also on a busy machine.
RUN_SECONDS = 180
SLEEPER = "import boto3, time; boto3.client('kms').list_keys(); time.sleep(600)"


def prepare() -> tuple[Path, dict[str, str]]:
    """Returns a new directory with the files of the page, and the environment of a shell that had a session of AWS."""
    directory = Path(tempfile.mkdtemp(dir=WORK))
    for text in blocks(PAGE, "python") + blocks(PAGE, "toml"):
        (directory / text.split()[1]).write_text(text)
    (directory / "failover.py").write_text(blocks(ROOT / "docs" / "applications.md", "python")[0])
    tools = [Path(sys.executable).parent, BINARY.parent, os.environ["PATH"]]
    places = dict.fromkeys(("HOME", "TMPDIR", "XDG_RUNTIME_DIR"), str(directory))
    former = dict.fromkeys(("AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN", "AWS_PROFILE"), "former")
    # Nothing listens there.
    elsewhere = dict.fromkeys(("AWS_ENDPOINT_URL_KMS", "http_proxy"), "http://127.0.0.1:9")
    return directory, {"PATH": ":".join(map(str, tools)), **places, **former, **elsewhere}


def judge(scenario: str, *program: str, options: tuple[str, ...] = ()) -> tuple[dict[str, Any], Path]:
    """Runs a Python program in a scenario. Returns the report and its directory."""
    directory, environment = prepare()
    command = [BINARY, "chaos", "run", scenario, *options, "--report=out", "--output=json", "--", "python", *program]
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=RUN_SECONDS)
    holds(done.stdout.startswith("{"), f"a report is printed: {done.stderr}")
    report = json.loads(done.stdout)
    equal(done.returncode, 0 if report["passed"] else 1, "the exit code")
    equal(json.loads((directory / "out" / "scenario.json").read_text()), report)
    cases = ET.parse(directory / "out" / "junit.xml").findall("testsuite/testcase")
    equal([case.find("failure") is None for case in cases], [it["kept"] for it in report["expectations"]])
    equal([*directory.glob("meridian-dev-*"), *directory.glob("meridian/*")], [], "what is left behind")
    report["printed"] = done.stderr
    return report, directory / "out"


def section_as_printed(section: str) -> None:
    follow(PAGE, *prepare(), RUN_SECONDS, section)


def recipe_passes(scenario: str) -> None:
    report, _ = judge(scenario, "app.py")
    holds(report["passed"], f"the recipe passes: {report['expectations']}\n{report['printed']}")
    holds(report["failed_calls"] > 0 and len(report["regions_used"]) > 1, f"it has failed over: {report}")


def plain_program_fails_the_outage() -> None:
    report, _ = judge("region-outage", "plain.py")
    holds(not report["passed"] and any(it["tried"] and not it["kept"] for it in report["expectations"]), str(report))
    holds(report["retries"] > 0, "boto3 retries the error of a dead Region")
    equal(report["regions_used"], ["us-east-1"])


def sleeping_program_does_not_pass() -> None:
    report, _ = judge("throttling", "-c", SLEEPER)
    equal((report["passed"], report["calls"]), (False, 1))
    equal(report["expectations"][0]["finding"], "It made no call during `throttle` at 2 s.")


@claim
def the_page_holds_and_only_a_program_that_fails_over_passes() -> None:
    listed = subprocess.check_output([BINARY, "chaos", "scenarios", "--output", "json"])
    # The page runs the recipe in this one.
    scenarios = [it["name"] for it in json.loads(listed) if it["name"] != "frozen-region"]
    runs: dict[str, Callable[[], None]] = {
        **{f"the recipe in {name}": partial(recipe_passes, name) for name in scenarios},
        "plain boto3 in region-outage": plain_program_fails_the_outage,
        "a program that sleeps": sleeping_program_does_not_pass,
        **{f"the section {name}": partial(section_as_printed, name) for name in sections(PAGE)},
    }
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        for name, result in {name: pool.submit(check) for name, check in runs.items()}.items():
            with about(name):
                result.result()


def plain_program_passes_behind_the_agent() -> None:
    listed = subprocess.check_output([BINARY, "chaos", "scenarios", "--output", "json"])
    for scenario in (it["name"] for it in json.loads(listed)):
        report, _ = judge(scenario, "plain.py", options=("--agent",))
        holds(report["passed"] and len(report["regions_used"]) > 1, f"it passes {scenario} by failover: {report}")
        print(f"passed  {scenario}: {report['expectations'][1]['finding']}", flush=True)


def take_picture(file: Path) -> None:
    report, directory = judge("frozen-region", "app.py")
    holds(report["passed"], str(report))
    with Browser("Inter") as browser:
        browser.prefer("light")
        browser.open((directory / "scenario.html").as_uri())
        browser.resize(1160, 800)
        bottom = browser.script("return document.querySelector('table').getBoundingClientRect().bottom")
        file.write_bytes(browser.screenshot(1160, round(bottom) + 24))


if __name__ == "__main__":
    alone("scenarios")
    BINARY = Path(sys.argv[1]).absolute()
    with tempfile.TemporaryDirectory() as WORK:
        if sys.argv[2:3] == ["--picture"]:
            take_picture(Path(sys.argv[3]))
        elif sys.argv[2:] == ["--agent"]:
            plain_program_passes_behind_the_agent()
        else:
            sys.exit(run(f"scenarios, {BINARY}"))
