"""Runs the blocks of the manual's pages, and the rows of the table that translates the runbooks, as printed."""

import re

from harness.checks import equal, holds
from harness.page import blocks, steps
from packages.tools import ROOT

from .node import Reactions, at_terminal

DOCS = ROOT / "docs"
RUNBOOKS = "kubernetes.md"

# The commands that have run.
done: set[str] = set()


def printed(page: str, text: str, *languages: str) -> str:
    """Returns the only block of a page that has this text; by default among those for a shell."""
    candidates = [block for language in languages or ("sh", "bash") for block in blocks(DOCS / page, language)]
    found = {block for block in candidates if text in block}
    equal(len(found), 1, f"the blocks of {page} with {text!r}")
    return found.pop()


def rows() -> dict[str, str]:
    """Returns the commands of the table by their first column. Rows that only link to a section have none."""
    cells = re.findall(r"^\| (.+?) \| (.+) \|$", (DOCS / RUNBOOKS).read_text(), re.MULTILINE)
    command = r"`((?:kubectl|helm|install_files|meridian audit|rm -rf) [^`]+)`"
    return {step: "\n".join(re.findall(command, text)) for step, text in cells if re.search(command, text)}


def execute(commands: str, region: str, reactions: Reactions | None = None) -> str:
    function = printed(RUNBOOKS, "install_files() {")
    output = at_terminal(f"{function}REGION={region}\n{commands}", reactions)
    done.update([function, commands])
    return output


def follow(page: str, text: str, region: str = "", reactions: Reactions | None = None) -> str:
    """Runs the only block of a page that has this text, and returns its output."""
    return execute(printed(page, text), region, reactions)


def follow_section(page: str, heading: str) -> None:
    """Runs the commands below a heading, and compares their output with the page."""
    for command in steps(DOCS / page, heading):
        output = at_terminal(command.command)
        holds(command.shows(output, talkative=True), f"{page}:{command.line} printed\n{output}")


def step(text: str, region: str = "") -> str:
    """Runs the only row of the table whose first column has this text, and returns its output."""
    [commands] = [commands for runbook_step, commands in rows().items() if text in runbook_step]
    return execute(commands, region)


def not_run() -> list[str]:
    """Returns the rows and blocks of the runbooks' page that this process has not run."""
    return [commands for commands in [*rows().values(), *blocks(DOCS / RUNBOOKS, "sh")] if commands not in done]
