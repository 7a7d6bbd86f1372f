"""`python -m packages [PART...]`; all parts by default. Each is a module that also runs alone, with the program as its
argument.

The program is the one that deploy/Dockerfile builds. With MERIDIAN_TEST_BINARY, that file takes the place of the
build stage, which saves a release build.
"""

import subprocess
import sys

from . import bases, sources

PARTS = [
    "wheel",
    "image",
    "development_image",
    "compose",
    "chart_templates",
    "chart",
    "debian",
    "agent_unit",
    "release",
]


def main(parts: list[str]) -> int:
    if unknown := set(parts) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))} ({' '.join(PARTS)})")
    bases.debian()
    program = sources.program()
    for part in parts or PARTS:
        if code := subprocess.run([sys.executable, "-m", f"packages.{part}", program], check=False).returncode:
            return code
    return 0


sys.exit(main(sys.argv[1:]))
