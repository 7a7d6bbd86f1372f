"""Linux's NFS server with its defaults, in a machine of its own that no snapshot includes."""

import base64
from pathlib import Path

from .machine import Machine

ADDRESS = "192.0.2.5"
PORT = 2049
MEMORY_MIB = 192
# An expiry time that never comes.
FOREVER = 2**31 - 1
# The export options fsid, no_subtree_check and insecure, from linux/nfsd/export.h. Without async, the export has sync.
EXPORT_FLAGS = 0x2402


class NfsServer:
    """Exports one directory with NFS 4."""

    def __init__(self, work: Path) -> None:
        self.machine = Machine(work / "nfs", ADDRESS, [PORT], MEMORY_MIB)

    def boot(self) -> None:
        self.machine.work.mkdir()
        self.machine.boot(None, [], ["nfsd"])
        self.machine.run("mkdir -p /export /var/lib/nfs/v4recovery; mount -t tmpfs export /export")
        self.machine.run("mount -t nfsd nfsd /proc/fs/nfsd")
        self.restart()

    def restart(self) -> None:
        """Starts the service, or starts it again so that its clients begin new sessions."""
        self.machine.run("cd /proc/fs/nfsd; echo 0 >threads; echo '-3 +4' >versions")
        self.machine.run(f"echo tcp {PORT} >/proc/fs/nfsd/portlist")

        # The machine has no mountd, which would fill these tables.
        tables = {
            "auth.unix.ip": f"nfsd {ADDRESS} {FOREVER} all",
            "nfsd.export": f"all /export {FOREVER} {EXPORT_FLAGS} 65534 65534 0",
            "nfsd.fh": rf"all 1 \x00000000 {FOREVER} /export",
        }
        for table, row in tables.items():
            self.machine.run(f"echo '{row}' >/proc/net/rpc/{table}/channel")
        self.machine.run("cd /proc/fs/nfsd; echo 4 >threads; echo Y >v4_end_grace")

    def mount(self, client: Machine, folder: Path) -> None:
        options = f"vers=4.2,addr={ADDRESS},port={PORT},clientaddr=10.0.2.15"
        client.run(f"mount -t nfs4 -o {options} {ADDRESS}:/ {folder}")

    def has_delegated(self, name: str) -> bool:
        """Returns whether a client may answer questions about a file from its cache."""
        inode = self.machine.run(f"stat -c %i /export/{name}")
        states = self.machine.run("cat /proc/fs/nfsd/clients/*/states").splitlines()
        return any("type: deleg" in state and f':{inode}"' in state for state in states)

    def read(self, name: str) -> bytes:
        """Returns a file as the server's own disk has it."""
        return base64.b64decode(self.machine.run(f"base64 /export/{name}"))
