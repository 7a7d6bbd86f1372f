"""Measures `meridian readiness` on real records: `python -m readiness_cost MERIDIAN [RECORDS]`. Needs wrk.

Ten users encrypt with 100 keys. Their grants test the tenant in the encryption context, which also names one of 50,000
objects. One user has grants in us-east-1 only.
"""

import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from harness.alone import alone
from harness.checks import equal
from harness.company import HOSTS, Company
from harness.installed import API_PORT, Installed
from harness.regions import AP, EU, US

USERS, KEYS, OBJECTS = 10, 100, 50_000
ADDRESS = f"{HOSTS[US]}:{API_PORT}"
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


def fill(company: Company, records: int) -> None:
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
    while records > 0:
        if time.monotonic() > valid_until:
            valid_until = time.monotonic() + SIGNATURE_SECONDS
            requests = (signed(users[it % USERS], keys[it // USERS % KEYS], it) for it in range(OBJECTS))
            file = company.write("requests", "\n".join(requests))
        report = subprocess.check_output([*command, file], text=True, timeout=60)
        equal("Non-2xx" in report, False, report)
        records -= int(re.findall(r"(\d+) requests in", report)[0])


def main(binary: str, records: int) -> None:
    with Installed(binary, HOSTS) as cluster:
        cluster.start(*HOSTS)
        fill(Company(cluster), records)

        started = time.monotonic()
        command = [binary, "readiness", f"--without={US}", "--output=json", f"--cluster={cluster.file}"]
        output = Path(cluster.work.name, "forecast.json")
        peak_kib = 0
        with open(output, "w") as file, subprocess.Popen(command, stdout=file) as process:
            while process.poll() is None:
                peak_kib = max(
                    [
                        peak_kib,
                        *map(int, re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())),
                    ]
                )
                time.sleep(0.1)
        seconds = time.monotonic() - started

        forecast = json.loads(output.read_text())
        equal((len(forecast["uses"]), sum(use["verdict"] == "stops" for use in forecast["uses"])), (USERS * KEYS, KEYS))
        print(f"{forecast['read'][0]['calls']:,} calls of 1,000 uses in {seconds:.1f} s (target: a million in 20 s)")
        print(f"peak memory of the command: {peak_kib // 1024} MiB")


if __name__ == "__main__":
    alone("readiness_cost")
    main(os.path.abspath(sys.argv[1]), int(sys.argv[2]) if sys.argv[2:] else 1_000_000)
