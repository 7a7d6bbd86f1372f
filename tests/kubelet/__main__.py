"""`python -m kubelet [PART...]` starts a Kubernetes of one node, and runs these parts on it; all by default.

MERIDIAN_TEST_BINARY saves the image's release build, and MERIDIAN_RELEASED_BINARY the build of 0.6.
"""

import subprocess
import sys

from . import images, node

PARTS = ["runbooks", "upgrade"]


def main(parts: list[str]) -> int:
    if unknown := set(parts) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))} ({' '.join(PARTS)})")

    names = images.build()
    try:
        node.start(names)
        for part in parts or PARTS:
            if code := subprocess.run([sys.executable, "-m", f"kubelet.{part}"], check=False).returncode:
                return code
    finally:
        node.remove()
    return 0


sys.exit(main(sys.argv[1:]))
