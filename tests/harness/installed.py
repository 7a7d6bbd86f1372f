"""A cluster from `meridian init` for one script, with one address for each Region and TLS on every port."""

import signal
import subprocess
import tempfile
import tomllib
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any, Self

from botocore.config import Config

from .checks import eventually
from .cluster import COMMAND_SECONDS, die_with_parent, output_of
from .regions import ACCOUNT, session

# The defaults of `meridian init`. A script with such a cluster needs a network of its own: see `alone`.
API_PORT, GRPC_PORT, OPERATIONS_PORT = 8710, 8720, 8730
READY = "ready"


class Installed:
    """The files of a cluster, and the nodes that were started."""

    def __init__(self, binary: str, hosts: dict[str, str], cluster_id: str = "clients", *options: str) -> None:
        self.binary, self.hosts = binary, dict(hosts)
        self.work = tempfile.TemporaryDirectory(prefix="meridian-clients-", ignore_cleanup_errors=True)
        self.directory = Path(self.work.name) / "cluster"
        self.authority = self.directory / "ca" / "ca.pem"
        self.file = str(self.directory / "cluster.toml")
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.node_options: list[str] = []
        command = [binary, "init", "--out", str(self.directory), "--cluster-id", cluster_id, "--account", ACCOUNT]
        command += [word for region, host in hosts.items() for word in ("--region", f"{region}={host}")]
        # A script that needs backups brings its key pair. Versions before 1.0 set up none without one.
        if "--backup-recipient" not in options and "--no-backup" in output_of(binary, "init", "--help"):
            command.append("--no-backup")
        subprocess.run([*command, *options], check=True, capture_output=True, timeout=COMMAND_SECONDS)
        for region in hosts:
            self._bind_to_its_address(region)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for region in list(self.nodes):
            self.stop(region, signal.SIGKILL)
        self.work.cleanup()

    def _bind_to_its_address(self, region: str) -> None:
        file, host = self.directory / region / "node.toml", self.hosts[region]
        file.write_text(file.read_text().replace("0.0.0.0:", f"{host}:").replace("127.0.0.1:", f"{host}:"))

    def run(self, *arguments: str) -> str:
        """Returns the output of an operator's command that must succeed."""
        return output_of(self.binary, *arguments, "--cluster", self.file)

    def add(self, region: str, host: str, *options: str) -> None:
        """Adds a member, starts its node, and waits until it votes."""
        command = ["region", "add", f"{region}={host}", *options]
        self.run(*command, "--no-wait")
        self.hosts[region] = host
        self._bind_to_its_address(region)
        self.start(region)
        self.run(*command)

    def configure(self, region: str, settings: str) -> None:
        """Adds the keys of a TOML text to a Region's node.toml. Keys that it has already stay."""
        file = self.directory / region / "node.toml"
        text = file.read_text()
        present = tomllib.loads(text)
        for section, keys in tomllib.loads(settings).items():
            lines = "".join(
                f"{key} = {value!r}\n" for key, value in keys.items() if key not in present.get(section, {})
            )
            head = f"[{section}]\n"
            text = text.replace(head, head + lines) if section in present else f"{text}\n{head}{lines}"
        file.write_text(text)

    def accept_unknown_principals(self) -> None:
        """Lets policies and grants name principals that do not exist. Call it before the start."""
        for region in self.hosts:
            file = self.directory / region / "node.toml"
            file.write_text(f'unknown_principals = "accept"\n{file.read_text()}')

    def launch(self, *regions: str) -> None:
        """Starts nodes without waiting for them."""
        for region in regions:
            with open(self.directory / region / "node.log", "a") as log:
                command = [self.binary, "node", "--config", str(self.directory / region / "node.toml")]
                command += self.node_options
                self.nodes[region] = subprocess.Popen(command, stdout=log, stderr=log, preexec_fn=die_with_parent)

    def start(self, *regions: str) -> None:
        """Starts nodes, and waits until they are ready."""
        self.launch(*regions)
        for region in regions:
            eventually(f"{region} is ready", lambda region=region: self.is_ready(region))

    def stop(self, region: str, how: signal.Signals = signal.SIGTERM) -> int:
        """Ends a node, and returns its exit code."""
        node = self.nodes.pop(region)
        node.send_signal(how)
        return node.wait(COMMAND_SECONDS)

    def is_ready(self, region: str) -> bool:
        return self._readiness(region) == READY

    def is_up(self, region: str) -> bool:
        """Returns whether a node is ready, or serves only operators because its store lacks later changes."""
        readiness = self._readiness(region)
        return readiness == READY or "lacks changes" in readiness

    def _readiness(self, region: str) -> str:
        try:
            urllib.request.urlopen(f"http://{self.hosts[region]}:{OPERATIONS_PORT}/readyz", timeout=5).close()
        except urllib.error.HTTPError as refusal:
            return refusal.read().decode()
        except (urllib.error.URLError, ConnectionError, TimeoutError):
            return "no answer"
        return READY

    def credentials(self) -> tuple[str, str]:
        """Returns access key and secret of the administrator."""
        file = self.directory / next(iter(self.hosts)) / "principals.toml"
        principal = tomllib.loads(file.read_text())["principal"][0]
        return principal["access_key"], principal["secret_key"]

    def client(self, service: str, region: str, endpoint: str) -> Any:
        """Returns a client of the administrator that does not retry."""
        config = Config(retries={"max_attempts": 0}, max_pool_connections=32, read_timeout=30)
        return session(region, *self.credentials()).client(
            service, endpoint_url=endpoint, verify=str(self.authority), config=config
        )

    def kms(self, region: str) -> Any:
        """Returns such a client of a Region's own endpoint."""
        return self.client("kms", region, f"https://{self.hosts[region]}:{API_PORT}")
