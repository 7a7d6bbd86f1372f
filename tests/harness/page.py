"""Runs the commands of a documentation page and compares their output with the page.

A block of `sh` is run as a whole. In a block of `console`, `$` begins a command, and `\\` or `|` at the end of a line
continues the command. The lines after it are its output, where `…` represents any text.
"""

import re
import subprocess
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


def sections(page):
    """Returns the headings of second level that have commands below them."""
    headings = [line.removeprefix("## ") for line in page.read_text().splitlines() if line.startswith("## ")]
    return [heading for heading in headings if steps(page, heading)]


def steps(page, section=None):
    """Returns the commands of a page, or of one of its sections, in their order."""
    found, kind, heading = [], None, None
    for number, line in enumerate(page.read_text().splitlines(), start=1):
        if kind is None and line.startswith("## "):
            heading = line.removeprefix("## ")
        if section not in (None, heading):
            continue
        if line.startswith("```"):
            kind = line.removeprefix("```") if kind is None else None
            if kind == "sh":
                found.append(Step(number + 1, "", is_block=True))
        elif kind == "sh":
            found[-1].command += line + "\n"
        elif kind == "console" and line.startswith("$ "):
            found.append(Step(number, line.removeprefix("$ ")))
        elif kind == "console" and found[-1].command.endswith(("\\", "|")) and not found[-1].output:
            found[-1].command += "\n" + line
        elif kind == "console":
            found[-1].output.append(line)
    return found


def blocks(page: Path, language: str) -> list[str]:
    """Returns the texts of a page's code blocks in this language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)


def follow(page, directory, environment, seconds, section=None, talkative=False):
    """Runs the commands of a page, or of one of its sections, in one shell. Background processes continue."""
    wanted = steps(page, section)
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
