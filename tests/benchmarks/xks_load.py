"""Measures the external key store at AWS's quota of requests: `python -m benchmarks.xks_load MERIDIAN`. Needs wrk."""

import base64
import json
import subprocess
import sys

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from acceptance.xks import HOSTS, METADATA, PATH, PORT, credentials_in
from harness.alone import alone
from harness.checks import eventually, holds
from harness.installed import Installed
from harness.load import TLS_GROUP, metric, wrk_environment
from harness.regions import US

SECONDS, CONNECTIONS = 20, 36
# With the time of an answer, each connection sends about 50 calls a second.
PAUSE_MILLISECONDS = 17


def main() -> None:
    with Installed(sys.argv[1], HOSTS) as cluster:
        cluster.configure(US, f'xks.listen = "{HOSTS[US]}:{PORT}"')
        cluster.start(*HOSTS)
        key = eventually("a key", cluster.kms(US).create_key)["KeyMetadata"]["KeyId"]
        policy = cluster.directory / "policy.json"
        policy.write_text(
            json.dumps(
                {"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "kms:Encrypt", "Resource": "*"}}
            )
        )
        cluster.run("identity", "user", "create", "aws-kms")
        cluster.run("identity", "policy", "put", "aws-kms", "encrypt", "--document", str(policy))
        credentials = credentials_in(cluster.run("identity", "access-key", "create", "aws-kms", "--xks"))
        members = {"plaintext": bytes(64), "additionalAuthenticatedData": bytes(128)}
        body = {name: base64.b64encode(value).decode() for name, value in members.items()}
        body |= {"encryptionAlgorithm": "AES_GCM", "ciphertextDataIntegrityValueAlgorithm": "SHA_256"}
        url = f"https://{HOSTS[US]}:{PORT}{PATH}/keys/{key}/encrypt"
        request = AWSRequest("POST", url, data=json.dumps({"requestMetadata": METADATA, **body}))
        SigV4Auth(Credentials(*credentials), "kms-xks-proxy", US).add_auth(request)
        script = cluster.directory / "load.lua"
        script.write_text(
            f'wrk.method = "POST"\nwrk.body = [=[{request.data}]=]\nfunction delay() return {PAUSE_MILLISECONDS} end'
        )
        headers = [word for name, value in request.headers.items() for word in ("-H", f"{name}: {value}")]
        command = ["wrk", "-t1", f"-c{CONNECTIONS}", f"-d{SECONDS}s", "--latency", "-s", str(script), *headers, url]
        before = metric(cluster, US, "process_cpu_seconds_total")
        printed = subprocess.check_output(
            command, env=wrk_environment(cluster.directory), text=True, timeout=SECONDS + 60
        )
        cores = (metric(cluster, US, "process_cpu_seconds_total") - before) / SECONDS
        print(f"{printed}The node used {cores:.2f} cores. The TLS group is {TLS_GROUP}.")
        holds("Non-2xx" not in printed and "Socket errors" not in printed, "calls have failed")


if __name__ == "__main__":
    alone("benchmarks.xks_load")
    main()
