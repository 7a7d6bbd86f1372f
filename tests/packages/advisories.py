"""Runs `.ci/run advisories` with a small database in place of RustSec's: `python -m packages.advisories`."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.checks import claim, holds, run

from .tools import ROOT, attempt, call

NAME = "RUSTSEC-2020-9999"
ADVISORY = """```toml
[advisory]
id = "{name}"
package = "fuser"
date = "2020-01-01"

[versions]
patched = [">= {patched}"]
```

# An advisory for this test

It describes no real fault.
"""


def check(patched: str | None) -> subprocess.CompletedProcess[str]:
    """Runs the step as on GitHub. The database has one advisory for fuser; with `None` it cannot be fetched."""
    with tempfile.TemporaryDirectory() as work:
        database = Path(work, "database")
        if patched:
            (database / "crates/fuser").mkdir(parents=True)
            (database / f"crates/fuser/{NAME}.md").write_text(ADVISORY.format(name=NAME, patched=patched))
            author = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
            for command in (["init", "--initial-branch=main"], ["add", "."], [*author, "commit", "--message=Add"]):
                call("git", *command, cwd=database)

        # cargo-deny keeps its copy of the database in Cargo's home, where the real one must stay.
        home = Path(work, "cargo")
        home.mkdir()
        for entry in Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo")).iterdir():
            if not entry.name.startswith("advisory-db"):
                (home / entry.name).symlink_to(entry)

        settings = {
            "CARGO_HOME": str(home),
            "GITHUB_ACTIONS": "true",
            "GIT_ALLOW_PROTOCOL": "file",
            "GIT_CONFIG_COUNT": "1",
            "GIT_CONFIG_KEY_0": f"url.{database.as_uri()}.insteadOf",
            "GIT_CONFIG_VALUE_0": "https://github.com/RustSec/advisory-db",
        }
        return attempt(ROOT / ".ci/run", "advisories", env=os.environ | settings)


@claim
def a_patched_library_passes() -> None:
    done = check("0.16.0")
    holds(done.returncode == 0 and "advisories ok" in done.stdout, done.stdout + done.stderr)


@claim
def an_affected_library_fails() -> None:
    done = check("999.0.0")
    holds(done.returncode != 0 and NAME in done.stderr, done.stdout + done.stderr)


@claim
def the_workflow_fails_without_the_database() -> None:
    done = check(None)
    holds(done.returncode != 0 and "NOT checked" in done.stdout, done.stdout + done.stderr)


if __name__ == "__main__":
    sys.exit(run("the advisories"))
