"""A proxy in front of an S3 server, with which a test acts in the middle of a copy."""

import http.client
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.checks import DEADLINE_SECONDS, equal, holds

from .shell import PATIENCE_SECONDS

Address = tuple[str, int]
# Gets the method and the path of a request. If it raises `Refusal`, the request does not reach the server.
Action = Callable[[str, str], None]


class Refusal(Exception):
    """The request gets status 403, which rclone does not retry for long."""


class Link(ThreadingHTTPServer):
    """Forwards only complete requests, because S3 never stores a part of an upload."""

    def __init__(self, address: Address, target: Address) -> None:
        super().__init__(address, Forwarder)
        self.target = target
        self.action: Action | None = None
        self.errors: list[Exception] = []
        self.methods: set[str] = set()
        # A node ends with the thread that has started it, so all actions run in one lasting thread.
        self.worker = ThreadPoolExecutor(1)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
        self.worker.shutdown(wait=False)

    @contextmanager
    def before_each_request(self, action: Action) -> Iterator[None]:
        self.action = action
        try:
            yield
        finally:
            self.action = None
        equal(self.errors, [], "the errors of the test's action")
        holds("DELETE" not in self.methods, "the copy has deleted an object")

    def admits(self, method: str, path: str) -> bool:
        self.methods.add(method)
        try:
            if self.action:
                self.worker.submit(self.action, method, path).result(PATIENCE_SECONDS)
        except Refusal:
            return False
        except Exception as error:
            self.errors.append(error)
        return True


class Forwarder(BaseHTTPRequestHandler):
    server: Link
    protocol_version = "HTTP/1.1"
    timeout = DEADLINE_SECONDS

    def handle(self) -> None:
        # After an error, rclone closes the connection without reading the answer.
        with suppress(BrokenPipeError, ConnectionResetError):
            super().handle()

    def forward(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length or not self.server.admits(self.command, self.path.partition("?")[0]):
            self.send_error(403)
            return

        with closing(http.client.HTTPConnection(*self.server.target, timeout=DEADLINE_SECONDS)) as connection:
            connection.request(self.command, self.path, body or None, dict(self.headers))
            response = connection.getresponse()
            content = response.read()

        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name != "Transfer-Encoding":
                self.send_header(name, value)
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(content)

    do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = forward

    def log_message(self, *_: object) -> None:
        pass
