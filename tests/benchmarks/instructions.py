"""Counts a node's instructions per request with callgrind: `python -m benchmarks.instructions MERIDIAN [--write]`.

Fails if a request needs over 5 % more than `instructions.json` has for this architecture. `--write` stores the counts.
They cover all threads in user space, from reading the request to writing its audit record and its answer.
"""

import json
import platform
import re
import subprocess
import sys
import urllib.request
from functools import partial
from pathlib import Path

from harness.checks import eventually, skip
from harness.cluster import Cluster, die_with_parent
from harness.regions import US, client, create

COMMITTED = Path(__file__).with_suffix(".json")
GROWTH_MAX = 0.05
# Periodic work of the node only adds to a batch, so the lowest count of several batches is the most exact one.
BATCHES = 6
REQUESTS = 100
# The longest intervals of Raft. Its timers would otherwise count for more on slower machines.
RAFT = {"heartbeat_ms": 5000, "election_timeout_min_ms": 15000, "election_timeout_max_ms": 30000}


def start_under_callgrind(cluster, dumps):
    config = Path(cluster.work.name) / "data" / US / "node.toml"
    for key, value in RAFT.items():
        config.write_text(re.sub(rf"^{key} = .*", f"{key} = {value}", config.read_text(), flags=re.MULTILINE))
    # Valgrind runs one thread at a time. Without fair scheduling, a thread that spins keeps the others from running.
    valgrind = ["valgrind", "--quiet", "--fair-sched=yes", "--tool=callgrind", f"--callgrind-out-file={dumps}/counts"]
    # One worker on every machine. Idle workers search for work, which depends on timing.
    command = ["env", "TOKIO_WORKER_THREADS=1", *valgrind, cluster.binary, "node", "--config", config]
    with open(cluster.log, "a") as log:
        return subprocess.Popen(command, stdout=log, stderr=log, preexec_fn=die_with_parent)


def is_ready(cluster):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.base + 31}/readyz", timeout=10):
            return True
    except OSError:
        return False


def count_batch(node, dumps, request):
    """Sends a batch, and returns the instructions since the previous one for each request."""
    for _ in range(REQUESTS):
        request()
    subprocess.run(["vgdb", f"--pid={node.pid}", "dump"], check=True, capture_output=True, timeout=60)
    (dump,) = dumps.glob("counts.*")
    total = int(re.search(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)[1])
    dump.unlink()
    return total // REQUESTS


def count_all(cluster):
    dumps = Path(cluster.work.name)
    node = start_under_callgrind(cluster, dumps)
    try:
        eventually("the node is ready under callgrind", lambda: is_ready(cluster), 180)
        kms = client(f"http://127.0.0.1:{cluster.base + 1}", US)
        common = {"KeyId": create(kms), "EncryptionContext": {"purpose": "bench"}}
        blob = kms.encrypt(Plaintext=bytes(32), **common)["CiphertextBlob"]
        requests = {
            "Encrypt 32 B": partial(kms.encrypt, Plaintext=bytes(32), **common),
            "Encrypt 4 KiB": partial(kms.encrypt, Plaintext=bytes(4096), **common),
            "Decrypt 32 B": partial(kms.decrypt, CiphertextBlob=blob, **common),
            "GenerateDataKey 32 B": partial(kms.generate_data_key, NumberOfBytes=32, **common),
        }
        return {name: min(count_batch(node, dumps, it) for _ in range(BATCHES)) for name, it in requests.items()}
    finally:
        node.kill()
        node.wait()


def main():
    # The development cluster only writes the node's files. Its audit mirror would make the node send every record.
    with Cluster(sys.argv[1], "--regions", US) as cluster:
        pass
    counts = count_all(cluster)
    committed, machine = json.loads(COMMITTED.read_text()), platform.machine()
    if sys.argv[2:] == ["--write"]:
        committed[machine] = counts
        COMMITTED.write_text(json.dumps(committed, indent=2) + "\n")
    if machine not in committed:
        skip(f"no counts are committed for {machine}; `.ci/run counts` writes them. These are {counts}")
        return 0
    growth = {name: count / committed[machine][name] - 1 for name, count in counts.items()}
    for name, count in counts.items():
        print(f"{name}: {count} instructions, {growth[name]:+.1%}")
    if max(growth.values()) > GROWTH_MAX:
        print(f"FAILED  over {GROWTH_MAX:.0%} more than committed. If that is intended, run `.ci/run counts`.")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
