"""Runs a script in Linux namespaces of its own.

All ports are free there, no other machine or development cluster can be reached, and every process ends with the
script.
"""

import fcntl
import os
import socket
import struct
import subprocess
import sys

# Set for the script that runs in the namespaces.
MARK = "MERIDIAN_ALONE"
NAMESPACES = ("--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
# From linux/sockios.h and linux/if.h.
SIOCSIFFLAGS = 0x8914
IFF_UP = 1


def alone(module):
    """Replaces this process with one that runs the module in new namespaces. Returns there."""
    if MARK in os.environ:
        _hide_other_clusters()
        return _enable_loopback()
    command = [sys.executable, "-m", module, *sys.argv[1:]]
    return os.execvpe("unshare", ["unshare", *NAMESPACES, *command], {**os.environ, MARK: "1"})


def _hide_other_clusters() -> None:
    """Commands find a development cluster by a file that is named after its port, which other scripts may use too."""
    os.environ.pop("XDG_RUNTIME_DIR", None)
    directory = f"/tmp/meridian-{os.getuid()}"
    os.makedirs(directory, mode=0o700, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700", "runtime", directory], check=True)


def _enable_loopback():
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sh22x", b"lo", IFF_UP))
