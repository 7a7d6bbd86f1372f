"""Measures questions to a large audit log: `python -m benchmarks.readiness_cost MERIDIAN [RECORDS]`. Needs wrk.

Ten users encrypt with 100 keys. Their grants test the tenant in the encryption context, which also names one of 50,000
objects. One user has grants in us-east-1 only. Between their bursts, a quiet account makes a rare call.
"""

import json
import os
import re
import resource
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from harness.alone import alone
from harness.checks import equal, eventually, holds
from harness.company import HOSTS, Company, allow, document
from harness.installed import API_PORT, Installed
from harness.regions import AP, EU, US

USERS, KEYS, OBJECTS = 10, 100, 50_000
ADDRESS = f"{HOSTS[US]}:{API_PORT}"
QUIET_ACCOUNT = "444455556666"
# A Region refuses a signature after five minutes.
SIGNATURE_SECONDS = 240
# Sends the requests of a file in turn.
SCRIPT = """
local requests, sent = {}, 0
function init(arguments)
  for line in io.lines(arguments[1]) do requests[#requests + 1] = line:gsub("|", "\\r\\n") end
end
function request()
  sent = sent + 1
  return requests[sent % #requests + 1]
end
"""


def signed(credentials: tuple[str, ...], key: str, number: int) -> str:
    body = json.dumps({"KeyId": key, "Plaintext": "eA==", "EncryptionContext": {"tenant": "a", "object": str(number)}})
    headers = {"Host": ADDRESS, "Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": "TrentService.Encrypt"}
    request = AWSRequest("POST", f"https://{ADDRESS}/", data=body, headers=headers | {"Content-Length": str(len(body))})
    SigV4Auth(Credentials(*credentials), "kms", US).add_auth(request)
    return "|".join(["POST / HTTP/1.1", *(f"{name}: {value}" for name, value in request.headers.items()), "", body])


def quiet_user(company: Company) -> tuple[str, str]:
    """Returns the credentials of the only user of another account."""
    account = f"--account={QUIET_ACCOUNT}"
    policy = company.write("policy", document(allow(["kms:ListKeys", "cloudtrail:LookupEvents"])))
    company.cluster.run("identity", "user", "create", "quiet", account)
    company.cluster.run("identity", "policy", "put", "quiet", "read", "--document", policy, account)
    made = json.loads(company.cluster.run("identity", "access-key", "create", "quiet", account, "--output=json"))
    return made["access_key_id"], made["secret_access_key"]


def fill(company: Company, records: int, rare_call: Callable[[], object]) -> int:
    """Returns the number of rare calls."""
    users = [company.user(f"app{number}") for number in range(USERS)]
    keys = [company.key(EU, AP) for _ in range(KEYS)]
    for key in keys:
        for number in range(USERS):
            company.grant(
                key,
                f"user/app{number}",
                *(HOSTS if number else [US]),
                Constraints={"EncryptionContextSubset": {"tenant": "a"}},
            )

    command = ["wrk", "-t1", "-c64", "-d10s", "-s", company.write("load.lua", SCRIPT), f"https://{ADDRESS}", "--"]
    valid_until = 0.0
    rare_calls = 0
    while records > 0:
        rare_call()
        rare_calls += 1
        if time.monotonic() > valid_until:
            valid_until = time.monotonic() + SIGNATURE_SECONDS
            requests = (signed(users[it % USERS], keys[it // USERS % KEYS], it) for it in range(OBJECTS))
            file = company.write("requests", "\n".join(requests))
        report = subprocess.check_output([*command, file], text=True, timeout=60)
        equal("Non-2xx" in report, False, report)
        records -= int(re.findall(r"(\d+) requests in", report)[0])
    return rare_calls


def cpu_seconds(cluster: Installed) -> float:
    """Returns the CPU time of all nodes, and of the commands that have ended."""
    ticks = 0
    for node in cluster.nodes.values():
        fields = Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return ticks / os.sysconf("SC_CLK_TCK") + commands.ru_utime + commands.ru_stime


def wait_until_idle(cluster: Installed) -> None:
    """Waits until the Region has compressed and counted its last records."""
    for _ in range(300):
        before = cpu_seconds(cluster)
        time.sleep(1)
        if cpu_seconds(cluster) - before < 0.05:
            return
    raise TimeoutError("the nodes stay busy")


def measure(cluster: Installed, name: str, question: Callable[[], list[Any]], expected: int) -> None:
    before = cpu_seconds(cluster)
    equal(len(question()), expected, name)
    print(f"{name}: {expected} events in {cpu_seconds(cluster) - before:.2f} s of CPU (target: 1 s among ten million)")


def measure_searches(company: Company, quiet: tuple[str, str], rare_calls: int) -> None:
    cluster = company.cluster

    def search(*options: str) -> list[Any]:
        return list(json.loads(cluster.run("audit", "search", f"--region={US}", "--output=json", *options)))

    def look_up() -> list[Any]:
        pages = company.client(quiet, US, "cloudtrail").get_paginator("lookup_events").paginate()
        return [event for page in pages for event in page["Events"] if event["EventName"] == "ListKeys"]

    measure(cluster, "search for a rare operation", lambda: search("--operation=ListKeys"), rare_calls)
    measure(cluster, "search before the log", lambda: search("--to=2020-01-01T00:00:00Z"), 0)
    measure(cluster, "LookupEvents of a quiet account", look_up, rare_calls)

    directory = cluster.directory / US / "data/audit"
    open_segment = max(directory.glob("audit-*.jsonl"))
    closed = json.loads(open_segment.open().readline())["meridian"]["chain"]["sequence"] - 1
    sizes = [
        sum(file.stat().st_size for file in directory.glob(pattern)) / closed for pattern in ("*.zst", "*.summary")
    ]
    print(f"{closed:,} closed records: {sizes[0]:.1f} bytes each, and {sizes[1]:.1f} of summary (target: 140 in all)")


def cost(cluster: Installed, command: list[str], output: Path) -> tuple[float, float, int]:
    """Runs a command. Returns its time, its CPU time with that of the nodes, and its peak memory in MiB."""
    cpu_before = cpu_seconds(cluster)
    started = time.monotonic()
    peak_kib = 0
    command = [*command, "--output=json"]
    with open(output, "w") as file, subprocess.Popen(command, stdout=file) as process:
        while process.poll() is None:
            status = Path(f"/proc/{process.pid}/status").read_text()
            peak_kib = max([peak_kib, *map(int, re.findall(r"VmHWM:\s+(\d+)", status))])
            time.sleep(0.1)
    return time.monotonic() - started, cpu_seconds(cluster) - cpu_before, peak_kib // 1024


def measure_whole_log(cluster: Installed, binary: str, output: Path) -> None:
    online = f"--cluster={cluster.file}"
    for name, source in (("files", f"--data-dir={cluster.directory / US / 'data'}"), ("running Regions", online)):
        seconds, cpu, _ = cost(cluster, [binary, "audit", "verify", source], output)
        reports = json.loads(output.read_text())
        equal(sum(report["findings_total"] for report in reports), 0)
        records = sum(report["records"] for report in reports)
        cores = f"{cpu / seconds:.1f} of {os.cpu_count()} cores"
        print(f"verify of {name}: {cpu / records * 1e6:.1f} µs of CPU for a record, on {cores}")

    seconds, _, peak_mib = cost(cluster, [binary, "audit", "search", online, f"--limit={records * 2}"], output)
    with output.open() as lines:
        found = sum('"eventID"' in line for line in lines)
    holds(found >= records, f"search has printed {found} of {records} records")
    print(f"search prints {found:,} records as JSON in {seconds:.0f} s, with {peak_mib} MiB (target: 100 MiB)")


def main(binary: str, records: int) -> None:
    with Installed(binary, HOSTS) as cluster:
        cluster.start(*HOSTS)
        company = Company(cluster)
        quiet = quiet_user(company)
        eventually("the quiet user is known", company.client(quiet, US, "sts").get_caller_identity)
        rare_calls = fill(company, records, company.client(quiet).list_keys)
        wait_until_idle(cluster)
        measure_searches(company, quiet, rare_calls)

        output = Path(cluster.work.name, "output.json")
        command = [binary, "readiness", f"--without={US}", f"--cluster={cluster.file}"]
        seconds, cpu, peak_mib = cost(cluster, command, output)
        forecast = json.loads(output.read_text())
        equal((len(forecast["uses"]), sum(use["verdict"] == "stops" for use in forecast["uses"])), (USERS * KEYS, KEYS))
        calls = forecast["read"][0]["calls"]
        print(f"{calls:,} calls of 1,000 uses in {seconds:.1f} s, {cpu:.1f} s of CPU (target: ten million in 5 s)")
        print(f"peak memory of the command: {peak_mib} MiB")

        measure_whole_log(cluster, binary, output)


if __name__ == "__main__":
    alone("benchmarks.readiness_cost")
    main(os.path.abspath(sys.argv[1]), int(sys.argv[2]) if sys.argv[2:] else 1_000_000)
