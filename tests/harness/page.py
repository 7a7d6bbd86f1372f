"""Runs the commands of a documentation page and compares their output with the page.

A block of `sh` is run as a whole. In a block of `console`, `$` begins a command, and `\\` or `|` at the end of a line
continues the command. The lines after it are its output, where `…` represents any text.
"""

import re
import subprocess
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path

from .checks import fail, passed

# Printed before the output of each command.
SEPARATOR = "\x1e"
# Printed after a command of a block that fails.
FAILED = "\x1f"


@dataclass
class Step:
    """A command of a page."""

    # The heading of second level above the command. It is empty before the first one.
    section: str
    line: int
    command: str
    output: list = field(default_factory=list)
    is_block: bool = False

    def script(self):
        """Returns the command with what separates its output from others. A block reports failed commands."""
        if self.is_block:
            return f"printf '{SEPARATOR}'\ntrap 'printf {FAILED}' ERR\n{self.command}\ntrap - ERR\n"
        return f"printf '{SEPARATOR}'\n{self.command}\n"

    def shows(self, output, talkative):
        """Returns whether the page shows this output. Blocks of a talkative page print what the page leaves out."""
        if self.is_block and FAILED in output:
            return False
        if self.is_block and talkative:
            return True
        wanted = re.escape("\n".join(self.output)).replace("…", ".*")
        return re.fullmatch(wanted, output.strip("\n"), re.DOTALL) is not None


def sections(page: Path, without: Collection[str] = ()) -> list[str]:
    """Returns the headings of the sections that have commands, except those in `without`."""
    found = list(dict.fromkeys(step.section for step in steps(page)))
    if unknown := set(without) - set(found):
        fail(f"{page.name} has no commands below {sorted(unknown)}")
    return [heading for heading in found if heading not in without]


def steps(page: Path, *headings: str) -> list[Step]:
    """Returns the commands of a page, or of the sections with these headings, in the page's order."""
    found, kind, heading = [], None, ""
    for number, line in enumerate(page.read_text().splitlines(), start=1):
        if kind is None and line.startswith("## "):
            heading = line.removeprefix("## ")
        if line.startswith("```"):
            kind = line.removeprefix("```") if kind is None else None
            if kind == "sh":
                found.append(Step(heading, number + 1, "", is_block=True))
        elif kind == "sh":
            found[-1].command += line + "\n"
        elif kind == "console" and line.startswith("$ "):
            found.append(Step(heading, number, line.removeprefix("$ ")))
        elif kind == "console" and found[-1].command.endswith(("\\", "|")) and not found[-1].output:
            found[-1].command += "\n" + line
        elif kind == "console":
            found[-1].output.append(line)

    if unknown := set(headings) - {step.section for step in found}:
        fail(f"{page.name} has no commands below {sorted(unknown)}")
    return [step for step in found if not headings or step.section in headings]


def blocks(page: Path, language: str) -> list[str]:
    """Returns the texts of a page's code blocks in this language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)


def text_of(page: Path, heading: str) -> str:
    """Returns the text below a heading of second level, up to the next such heading."""
    _before, rest = page.read_text().split(f"\n## {heading}\n")
    return rest.partition("\n## ")[0]


def follow(page, directory, environment, seconds, *headings, talkative=False):
    """Runs the commands of a page, or of some of its sections, in one shell. Background processes continue."""
    wanted = steps(page, *headings)
    script, printed = Path(directory) / "page.sh", Path(directory) / "page.out"
    script.write_text("".join(step.script() for step in wanted))
    with open(printed, "w") as output:
        shell = subprocess.Popen(
            ["bash", script], cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
        try:
            shell.wait(seconds)
        except subprocess.TimeoutExpired:
            shell.kill()
    outputs = printed.read_text().split(SEPARATOR)[1:]
    for step, output in zip(wanted, outputs, strict=False):
        if not step.shows(output, talkative):
            shown = "\n".join(step.output)
            fail(f"{page.name}:{step.line}: {step.command}\n  the page shows\n{shown}\n  the command printed\n{output}")
        passed()
    if shell.returncode is None or len(outputs) < len(wanted):
        fail(f"{page.name}:{wanted[len(outputs) - 1].line}: not done within {seconds} s")
