"""Runs `meridian chaos run` in a directory of its own, and checks that its outputs agree with each other."""

import json
import os
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from .checks import about, equal, holds

ROOT = Path(__file__).resolve().parents[2]
# Far more than a run of all scenarios needs, also on a busy machine.
RUN_SECONDS = 600
# Runs wait most of the time.
SIDE_BY_SIDE = 4


class Shell:
    """A new directory with the examples and these files, and the environment of a shell that had a session of AWS."""

    def __init__(self, binary: Path, files: dict[str, str] | None = None) -> None:
        self.work = tempfile.TemporaryDirectory()
        self.directory = Path(self.work.name)
        (self.directory / "examples").symlink_to(ROOT / "examples")
        for name, text in (files or {}).items():
            (self.directory / name).write_text(text)

        self.environment = {
            "PATH": f"{Path(sys.executable).parent}:{binary.parent}:{os.environ['PATH']}",
            "PYTHONDONTWRITEBYTECODE": "1",
            "AWS_EC2_METADATA_DISABLED": "true",
            **dict.fromkeys(("HOME", "TMPDIR", "XDG_RUNTIME_DIR"), self.work.name),
            **dict.fromkeys(("AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN", "AWS_PROFILE"), "former"),
            # Nothing listens there.
            **dict.fromkeys(("AWS_ENDPOINT_URL_KMS", "http_proxy"), "http://127.0.0.1:9"),
        }

    def judge(self, *arguments: str) -> dict[str, Any]:
        """Returns the report, with the program's output as `printed`. Its files are in `out`."""
        command = ["meridian", "chaos", "run", "--report=out", "--output=json", *arguments]
        done = subprocess.run(
            command, cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=RUN_SECONDS
        )
        holds(done.stdout.startswith("{"), f"a report is printed: {done.stderr}")
        report = json.loads(done.stdout)
        equal(done.returncode, 0 if report["passed"] else 1, "the exit code")
        equal(json.loads((self.directory / "out/scenario.json").read_text()), report)

        cases = ET.parse(self.directory / "out/junit.xml").findall("testsuite/testcase")
        kept = [promise["kept"] for part in report.get("scenarios", [report]) for promise in part["expectations"]]
        equal([case.find("failure") is None for case in cases], kept)
        equal([*self.directory.glob("meridian-dev-*"), *self.directory.glob("meridian/*")], [], "what is left behind")
        return report | {"printed": done.stderr}


def side_by_side(checks: dict[str, Callable[[], None]]) -> None:
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        for name, result in {name: pool.submit(check) for name, check in checks.items()}.items():
            with about(name):
                result.result()
