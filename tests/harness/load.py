"""Load on a cluster from `meridian init`, and the figures of its nodes."""

import os
import re
import ssl
import threading
import time
import urllib.request
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Self

from .installed import API_PORT, OPERATIONS_PORT, Installed
from .signed import Connection

# Without a setting, the machine's OpenSSL chooses the group. P-384 nearly doubles the cost of a new connection.
TLS_GROUP = "X25519"


def wrk_environment(directory: Path) -> dict[str, str]:
    """Returns an environment in which wrk offers only `TLS_GROUP`."""
    file = directory / "openssl.cnf"
    file.write_text(f"openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\nGroups = {TLS_GROUP}\n")
    return {**os.environ, "OPENSSL_CONF": str(file)}


def connect(cluster: Installed, region: str) -> Connection:
    tls = ssl.create_default_context(cafile=cluster.authority)
    return Connection(f"https://{cluster.hosts[region]}:{API_PORT}", region, cluster.credentials(), tls)


def for_each(
    cluster: Installed, region: str, items: Iterable[Any], work: Callable[[Connection, Any], Any], clients: int = 32
) -> list[Any]:
    """Returns the results of `work` for all items, in any order."""
    left = list(items)

    def client(_: int) -> list[Any]:
        connection, results = connect(cluster, region), []
        while True:
            try:
                item = left.pop()
            except IndexError:
                return results
            results.append(work(connection, item))

    with ThreadPoolExecutor(clients) as pool:
        return [result for results in pool.map(client, range(clients)) for result in results]


def metric(cluster: Installed, region: str, name: str) -> float:
    """Returns the sum of a metric's series."""
    with urllib.request.urlopen(f"http://{cluster.hosts[region]}:{OPERATIONS_PORT}/metrics", timeout=60) as page:
        return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", page.read().decode(), re.MULTILINE)))


class Encrypting:
    """A client without retries that encrypts in one Region 20 times a second."""

    def __init__(self, cluster: Installed, region: str, key: str) -> None:
        self.failures: list[str] = []
        self.calls, self.longest = 0, 0.0
        self._done = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(connect(cluster, region), key), daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._done.set()
        self._thread.join()

    def _run(self, connection: Connection, key: str) -> None:
        while not self._done.wait(0.05):
            started = time.monotonic()
            try:
                answer = connection.send("Encrypt", {"KeyId": key, "Plaintext": "AA=="})
                self.failures += [repr(answer)] if answer.status != 200 else []
            except OSError as error:
                self.failures.append(repr(error))
            self.calls, self.longest = self.calls + 1, max(self.longest, time.monotonic() - started)
