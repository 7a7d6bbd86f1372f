"""A process of `meridian agent`, and a proxy that makes one Region fail for it."""

import http.client
import http.server
import json
import os
import re
import signal
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from botocore.config import Config

from .checks import equal, eventually
from .cluster import COMMAND_SECONDS, die_with_parent
from .installed import API_PORT, Installed
from .regions import US, session


def clean_environment(**variables: str) -> dict[str, str]:
    """Returns this process's environment without the machine's settings for AWS."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    files = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
    return kept | files | {"AWS_EC2_METADATA_DISABLED": "true"} | variables


@contextmanager
def frozen(cluster: Installed, region: str) -> Iterator[None]:
    node = cluster.nodes[region]
    node.send_signal(signal.SIGSTOP)
    os.waitpid(node.pid, os.WUNTRACED)
    try:
        yield
    finally:
        node.send_signal(signal.SIGCONT)


class Agent:
    """An agent on a free port. By default it has the Regions and the access key of the cluster's `aws.config`."""

    started = 0

    def __init__(self, cluster: Installed, *options: str, **variables: str) -> None:
        Agent.started += 1
        self.cluster, self.log_file = cluster, Path(cluster.work.name) / f"agent-{Agent.started}.log"
        environment = clean_environment(**{"AWS_CONFIG_FILE": str(cluster.directory / "aws.config")} | variables)
        command = [cluster.binary, "agent", "--listen", "127.0.0.1:0", *options]
        with open(self.log_file, "w") as log:
            self.process = subprocess.Popen(command, env=environment, stderr=log, preexec_fn=die_with_parent)
        self.address = eventually("the agent listens", lambda: self.lines("the agent is listening"))[0]["address"]
        self.url = f"http://{self.address}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: type | None, error: BaseException | None, _: object) -> None:
        if error:
            error.add_note(self.log_file.read_text())
        self.process.terminate()
        code = self.process.wait(COMMAND_SECONDS)
        if not failure:
            equal(code, 0, "the agent's exit code")

    def lines(self, message: str) -> list[dict]:
        whole = self.log_file.read_text().split("\n")[:-1]
        return [line for line in map(json.loads, whole) if line["message"] == message]

    def get(self, path: str) -> tuple[int, str]:
        try:
            with urllib.request.urlopen(self.url + path, timeout=COMMAND_SECONDS) as page:
                return page.status, page.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def metric(self, series: str) -> float:
        found = re.search(rf"^meridian_agent_{re.escape(series)} (\S+)$", self.get("/metrics")[1], re.MULTILINE)
        return float(found[1]) if found else 0

    def status(self) -> tuple[int, list[dict]]:
        """Returns the exit code and the uses of `meridian agent status`."""
        command = [self.cluster.binary, "agent", "status", f"--address={self.address}", "--output=json"]
        done = subprocess.run(command, capture_output=True, timeout=COMMAND_SECONDS)
        return done.returncode, json.loads(done.stdout)["uses"]

    def await_usable(self, *regions: str) -> None:
        for region in regions:
            eventually(f"{region} is usable", lambda region=region: self.metric(f'region_usable{{region="{region}"}}'))

    def client(self, service: str = "kms", region: str = US, credentials: tuple[str, str] | None = None) -> Any:
        """Returns a client that does not retry."""
        config = Config(retries={"max_attempts": 0}, read_timeout=30)
        known = session(region, *(credentials or self.cluster.credentials()))
        return known.client(service, endpoint_url=self.url, config=config)


class Proxy(http.server.ThreadingHTTPServer):
    """Passes requests to a Region. `fault` is a status and a code to answer with, or "lose" to drop the answer."""

    def __init__(self, cluster: Installed, region: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.host, self.tls = cluster.hosts[region], ssl.create_default_context(cafile=cluster.authority)
        self.option = f"--endpoint={region}=http://127.0.0.1:{self.server_port}"
        self.fault: tuple[int, str] | str | None = None
        # Seconds for which each call of the program waits.
        self.delay = 0.0
        # Whether answers keep the header that Regions before version 0.5 lack.
        self.reports_keys = True
        # The operations of the program's calls, and the bodies and hosts of all requests.
        self.seen: list[str] = []
        self.bodies: list[bytes] = []
        self.hosts: set[str] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Proxy

    def do_POST(self) -> None:
        proxy, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        is_probe = self.headers.get("User-Agent", "").startswith("meridian-probe")
        is_probe |= "x-meridian-failover-check" in self.headers
        proxy.seen += [] if is_probe else [self.headers.get("X-Amz-Target", "").partition(".")[2]]
        proxy.bodies.append(body)
        proxy.hosts.add(self.headers["Host"])
        fault = None if is_probe else proxy.fault
        time.sleep(0 if is_probe else proxy.delay)

        keys = None
        if isinstance(fault, tuple):
            status, body = fault[0], json.dumps({"__type": fault[1], "message": "Injected."}).encode()
        else:
            region = http.client.HTTPSConnection(proxy.host, API_PORT, context=proxy.tls, timeout=COMMAND_SECONDS)
            region.request("POST", self.path, body, dict(self.headers))
            answer = region.getresponse()
            status, body = answer.status, answer.read()
            keys = answer.getheader("x-meridian-key-regions")
            region.close()
        if fault == "lose":
            self.close_connection = True
            return
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        if keys and proxy.reports_keys:
            self.send_header("x-meridian-key-regions", keys)
        self.end_headers()
        self.wfile.write(body)

    def handle(self) -> None:
        # The agent hangs up when it needs an answer no more.
        with suppress(BrokenPipeError, ConnectionResetError):
            super().handle()

    def log_message(self, *_: object) -> None:
        pass
