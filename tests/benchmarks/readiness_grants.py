"""Measures the forecast for a grant per tenant: `python -m benchmarks.readiness_grants MERIDIAN [TENANTS]`.

One service has a grant for each tenant, and makes one call for each. One grant in 100 is missing in eu-west-1, so the
forecast also plans a repair. The tenants double three times. The cost is linear if the CPU time for a tenant stays
the same.
"""

import json
import math
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from harness.alone import alone
from harness.checks import equal
from harness.company import HOSTS, Company
from harness.installed import Installed
from harness.regions import EU, US

from .readiness_cost import cpu_seconds, wait_until_idle


def main(binary: str, tenants: int) -> None:
    with Installed(binary, HOSTS) as cluster, ThreadPoolExecutor(8) as pool:
        cluster.start(*HOSTS)
        company = Company(cluster)
        key = company.key(EU)
        service = company.client(company.user("service"))

        def add(tenant: int) -> None:
            context = {"tenant": str(tenant)}
            regions = (US, EU) if tenant % 100 else (US,)
            company.grant(key, "user/service", *regions, Constraints={"EncryptionContextSubset": context})
            service.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext=context)

        present = 0
        costs = []
        for size in (tenants // 8, tenants // 4, tenants // 2, tenants):
            list(pool.map(add, range(present, size)))
            present = size
            wait_until_idle(cluster)

            before = cpu_seconds(cluster)
            command = [binary, "readiness", f"--without={US}", "--output=json", f"--cluster={cluster.file}"]
            (use,) = json.loads(subprocess.run(command, capture_output=True, timeout=600).stdout)["uses"]
            cpu = cpu_seconds(cluster) - before
            equal(
                (use["calls"], use["stopped_calls"], "--only grants" in use["repair"]),
                (size, math.ceil(size / 100), True),
            )
            costs.append(cpu / size)
            print(f"{size:,} tenants: {cpu:.2f} s of CPU, {1000 * cpu / size:.3f} ms for each", flush=True)
        print(f"the cost of a tenant has changed by a factor of {costs[-1] / costs[0]:.2f} (target: 1)")


if __name__ == "__main__":
    alone("benchmarks.readiness_grants")
    main(os.path.abspath(sys.argv[1]), int(sys.argv[2]) if sys.argv[2:] else 20_000)
