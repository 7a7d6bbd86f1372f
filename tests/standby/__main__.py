"""Runs the parts one after the other: `python -m standby MERIDIAN [PART...]`. `MERIDIAN_ROUNDS` sets the kills."""

import subprocess
import sys

# Without a user namespace, because the parts mount block images and change the user.
ALONE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
PARTS = {
    "scheduler": ([], "scheduler"),
    "shipper": (ALONE, "shipper"),
    "frozen": (ALONE, "frozen"),
    "one": ([], "takeover 1"),
    "three": ([], "takeover 3"),
    "cost": (ALONE, "cost"),
}

binary, *chosen = sys.argv[1:]
for part in chosen or PARTS:
    prefix, words = PARTS[part]
    module, *arguments = words.split()
    if code := subprocess.run([*prefix, sys.executable, "-m", f"standby.{module}", binary, *arguments]).returncode:
        sys.exit(code)
