"""Counts the audit records that an idle agent causes for one use, its probes included.

Usage: `python -m benchmarks.agent_idle MERIDIAN [MINUTES]`. The default has three rounds of checks, and probes.
"""

import json
import sys
import time

from harness.agent import Agent
from harness.alone import alone
from harness.checks import equal
from harness.company import HOSTS, Company, allow
from harness.installed import Installed
from harness.regions import AP, EU

MINUTES = 64
# As many encryption contexts as the agent keeps samples.
MESSAGES = 16


def records_of_agent(cluster: Installed) -> int:
    count = 0
    for region in HOSTS:
        records = json.loads(cluster.run("audit", "search", f"--region={region}", "--output=json"))
        count += sum("failoverCheck" in text or "meridian-agent-probe" in text for text in map(json.dumps, records))
    return count


def main(binary: str, minutes: int) -> None:
    with Installed(binary, HOSTS) as cluster:
        cluster.start(*HOSTS)
        company = Company(cluster)
        key = company.key(EU, AP)
        caller = company.user("shop", allow("kms:Encrypt"))

        with Agent(cluster, AWS_ACCESS_KEY_ID=caller[0], AWS_SECRET_ACCESS_KEY=caller[1]) as agent:
            kms = agent.client(credentials=(caller[0], caller[1]))
            for number in range(MESSAGES):
                kms.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext={"message": str(number)})
            equal(agent.status()[0], 0, "the use can fail over")

            before = records_of_agent(cluster)
            time.sleep(minutes * 60)
            idle = records_of_agent(cluster) - before

    print(f"idle: {idle} records in {minutes} min, or {idle * 24 * 60 / minutes:.0f} a day (target: 500)")


if __name__ == "__main__":
    alone("benchmarks.agent_idle")
    main(sys.argv[1], int(sys.argv[2]) if sys.argv[2:] else MINUTES)
