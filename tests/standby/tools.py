"""What the parts share."""

import subprocess
from pathlib import Path
from typing import Any

from harness.checks import fail

ROOT = Path(__file__).resolve().parents[2]


def call(*words: object, **options: Any) -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=240, **options)
    if done.returncode:
        fail(f"{words} ended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def block_image(file: Path) -> Path:
    """Creates a file with an empty ext4."""
    call("truncate", "--size=400M", file)
    call("mkfs.ext4", "-q", "-I", 256, "-b", 4096, "-m", 0, file)
    return file
