"""Runs `docs/chaos.md` as printed, and programs against the built-in scenarios.

Usage: `python -m acceptance.scenarios MERIDIAN`.

`--picture FILE` renews the picture of the report instead. With `--agent` it runs the plain program behind the agent in
every scenario instead.
"""

import sys
from functools import partial
from pathlib import Path

from acceptance import verdicts
from acceptance.console.browser import Browser
from harness.alone import alone
from harness.checks import claim, equal, holds, run
from harness.page import blocks, follow, sections
from harness.scenario import ROOT, RUN_SECONDS, Shell, side_by_side

PAGE = ROOT / "docs" / "chaos.md"
AGENT = ROOT / "docs" / "agent.md"
APPLICATIONS = ROOT / "docs" / "applications.md"
DEV = ROOT / "docs" / "dev.md"
SLEEPER = "import boto3, time; boto3.client('kms').list_keys(); time.sleep(600)"


def with_files_of_page() -> Shell:
    files = {text.split()[1]: text for text in blocks(PAGE, "python") + blocks(PAGE, "toml") + blocks(DEV, "toml")}
    return Shell(BINARY, files | {"failover.py": blocks(APPLICATIONS, "python")[0]})


def section_as_printed(page: Path, section: str) -> None:
    shell = with_files_of_page()
    follow(page, shell.directory, shell.environment, RUN_SECONDS, section)


def passes_every_scenario(*arguments: str) -> None:
    shell = with_files_of_page()
    summary = shell.judge("all", *arguments)
    page = (shell.directory / "out/scenario.html").read_text()

    equal((len(summary["scenarios"]), summary["not_run"], summary["not_tried"]), (10, {}, {}))
    for report in summary["scenarios"]:
        holds(report["passed"] and report["regions_used"] != ["us-east-1"], f"it passes by failover: {report}")
        holds(f"Scenario {report['scenario']}" in page, "the page has every scenario")
        print(f"passed  {report['scenario']}: the longest wait was {report['longest_gap_ms']} ms", flush=True)


def plain_program_fails_the_outage() -> None:
    report = with_files_of_page().judge("region-outage", "--", "python", "plain.py")
    equal((report["verdict"], report["regions_used"]), ("Failed", ["us-east-1"]))
    holds(report["retries"] > 0, "boto3 retries the closed connection of a dead Region")


def sleeping_program_is_not_proven() -> None:
    report = Shell(BINARY).judge("throttling", "--", "python", "-c", SLEEPER)
    equal((report["verdict"], report["calls"]), ("Not proven", 1))
    equal(report["expectations"][0]["finding"], "It made no call during `throttle` at 2 s.")


@claim
def the_pages_hold_and_only_a_program_that_loses_nothing_passes() -> None:
    readme = ROOT / "README.md"
    side_by_side(
        {
            "the recipe": partial(passes_every_scenario, "--wait", "--", "python", "app.py"),
            "the README": partial(section_as_printed, readme, "Chaos-test an outage"),
            "the AWS CLI behind the agent": partial(section_as_printed, AGENT, "Try the agent"),
            "plain boto3 in region-outage": plain_program_fails_the_outage,
            "a program that sleeps": sleeping_program_is_not_proven,
            **{f"the section {name}": partial(section_as_printed, PAGE, name) for name in sections(PAGE)},
            **{f"the section {name}": partial(section_as_printed, DEV, name) for name in sections(DEV)},
            **verdicts.checks(BINARY),
        }
    )


def take_picture(file: Path) -> None:
    shell = Shell(BINARY)
    equal(shell.judge(*verdicts.commands_of_examples()["workers.py"], "--flawed")["verdict"], "Failed")
    with Browser("Inter") as browser:
        browser.prefer("light")
        browser.open((shell.directory / "out/scenario.html").as_uri())
        browser.resize(1160, 800)
        bottom = browser.script("return document.querySelector('figure').getBoundingClientRect().bottom")
        file.write_bytes(browser.screenshot(1160, round(bottom) + 24))


if __name__ == "__main__":
    alone("acceptance.scenarios")
    BINARY = Path(sys.argv[1]).absolute()
    if sys.argv[2:3] == ["--picture"]:
        take_picture(Path(sys.argv[3]))
    elif sys.argv[2:] == ["--agent"]:
        passes_every_scenario("--agent", "--wait", "--", "python", "plain.py")
    else:
        sys.exit(run(f"scenarios, {BINARY}"))
