"""Sends prepared requests with wrk, and measures the CPU time that servers take for them."""

import json
import os
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from .load import wrk_environment

# wrk calls `done` at the end. Its latencies count a stall once for every request that the stall held back.
REPORT = """
done = function(summary, latency)
  local errors = summary.errors
  io.write(string.format("RESULT %d %d %d %d %d\\n", summary.requests, summary.duration, latency:percentile(99),
    latency:percentile(99.9), errors.connect + errors.read + errors.write + errors.timeout + errors.status))
end
"""
# Sends the requests of the list `prepared` one after the other.
IN_TURN = """
local texts, sent = {}, 0
init = function()
  for index, each in ipairs(prepared) do texts[index] = wrk.format("POST", nil, each.headers, each.body) end
end
request = function()
  sent = sent + 1
  return texts[sent % #texts + 1]
end
"""


@dataclass(frozen=True)
class Request:
    """A POST with a JSON body."""

    headers: dict[str, str]
    body: dict[str, Any]

    def signed(self, url: str, credentials: Credentials, service: str, region: str) -> "Request":
        request = AWSRequest("POST", url, data=json.dumps(self.body).encode(), headers=self.headers)
        SigV4Auth(credentials, service, region).add_auth(request)
        return Request(dict(request.headers), self.body)

    def as_lua(self) -> str:
        # JSON's strings of ASCII text are valid in Lua.
        headers = ", ".join(f"[{json.dumps(name)}] = {json.dumps(value)}" for name, value in self.headers.items())
        return f"{{headers = {{{headers}}}, body = {json.dumps(json.dumps(self.body))}}}"


def kms_request(operation: str, body: dict[str, Any]) -> Request:
    return Request({"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": f"TrentService.{operation}"}, body)


@dataclass(frozen=True)
class Result:
    """One run of wrk. Times are microseconds."""

    cpu: float
    rate: float
    p99: float
    p999: float


def cpu_microseconds(pids: Sequence[int]) -> float:
    """Returns the CPU time of processes, including that of their threads that have ended."""
    ticks = 0
    for pid in pids:
        user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        ticks += int(user) + int(system)
    return ticks * 1e6 / os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class Wrk:
    """Runs wrk on one core. Its script is in `directory`."""

    directory: Path
    core: int
    seconds: int

    def run(self, pids: Sequence[int], url: str, requests: Sequence[Request], connections: int) -> Result:
        """Sends the requests in turn, again and again. Fails if one is not served."""
        script = self.directory / "requests.lua"
        # A function of Lua can have only 65,536 constants, so each request gets its own.
        lines = [f"table.insert(prepared, (function() return {request.as_lua()} end)())" for request in requests]
        script.write_text("\n".join(["prepared = {}", *lines, IN_TURN, REPORT]))

        command = ["taskset", "-c", str(self.core), "wrk", "-t1", f"-c{connections}", f"-d{self.seconds}s"]
        command += ["--timeout", "15s", "-s", str(script), url]
        before = cpu_microseconds(pids)
        printed = subprocess.check_output(command, env=wrk_environment(self.directory), text=True, timeout=60)

        served, duration, p99, p999, errors = map(int, printed.rpartition("RESULT")[2].split())
        if errors or not served:
            raise SystemExit(f"requests to {url} failed:\n{printed}")
        return Result((cpu_microseconds(pids) - before) / served, served * 1e6 / duration, p99, p999)
