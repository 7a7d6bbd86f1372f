"""`meridian readiness` on a log with summaries: `python -m acceptance.readiness_summaries MERIDIAN`.

The summaries lack the values of `object`, because nearly every call has another one. The forecast must be exact both
while no grant tests that name, and after one does.
"""

import json
import sys
from pathlib import Path

from harness.alone import alone
from harness.checks import claim, equal, eventually, run
from harness.company import HOSTS, Company, outcome
from harness.installed import Installed
from harness.regions import EU, US

CALLS = 900
# The smallest limit gives segments of 1 MiB, which hold about 600 calls.
KEEP_BYTES = 8 * 1024 * 1024


def forecast():
    """Returns the verdict, the calls and the stopped calls of the only use."""
    done = company.command("readiness", f"--without={US}", "--principal=orders", "--output=json")
    (use,) = json.loads(done.stdout)["uses"]
    return use["verdict"], use["calls"], use["stopped_calls"]


def encrypt_in_europe(tenant, number):
    context = {"tenant": tenant, "object": str(number)}
    return outcome(company.client(orders, EU).encrypt, KeyId=key, Plaintext=b"x", EncryptionContext=context)


@claim
def groups_keep_the_values_of_a_name_that_has_few() -> None:
    company.grant(key, "user/orders", EU, Constraints={"EncryptionContextSubset": {"tenant": "a"}})
    equal([encrypt_in_europe("a", 1), encrypt_in_europe("b", 0)], ["ok", "AccessDeniedException"])
    equal(forecast(), ("stops", CALLS, CALLS // 3))


@claim
def a_grant_for_one_object_is_judged_by_the_records() -> None:
    company.grant(key, "user/orders", EU, Constraints={"EncryptionContextSubset": {"object": "300"}})
    equal([encrypt_in_europe("b", 300), encrypt_in_europe("b", 303)], ["ok", "AccessDeniedException"])
    equal(forecast(), ("stops", CALLS, CALLS // 3 - 1))


if __name__ == "__main__":
    alone("acceptance.readiness_summaries")
    with Installed(str(Path(sys.argv[1]).absolute()), HOSTS) as cluster:
        cluster.configure(US, f'[audit]\narchive_to = "{cluster.work.name}"\nkeep_bytes = {KEEP_BYTES}')
        cluster.start(*HOSTS)
        company = Company(cluster)
        key = company.key(EU)
        orders = company.user("orders")
        company.grant(key, "user/orders", US)

        kms = company.client(orders)
        for number in range(CALLS):
            context = {"tenant": "a" if number % 3 else "b", "object": str(number)}
            kms.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext=context)
        eventually("a segment has its summary", lambda: any((cluster.directory / US).rglob("*.summary")))
        sys.exit(run(f"readiness with summaries, {sys.argv[1]}"))
