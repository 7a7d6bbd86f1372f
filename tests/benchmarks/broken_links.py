"""How long a failover takes in each pattern of broken links: `python -m benchmarks.broken_links MERIDIAN`.

Three Regions have six links, one for each Region that opens connections to another. With the leader L and the
followers A and B, 36 sets of broken links differ. This measures those in which two Regions can still connect to
each other.
"""

import itertools
import statistics
import sys
import time

from harness.alone import alone
from harness.checks import about, claim, run
from harness.continents import HOSTS, Continents, Links
from harness.installed import GRPC_PORT
from harness.regions import EU

from .targets import beside_target

TARGET_SECONDS = 10
# "LA" represents the connections that L opens to A.
LINKS = [caller + callee for caller, callee in itertools.permutations("LAB", 2)]
SWAP_FOLLOWERS = str.maketrans("AB", "BA")


def patterns() -> list[list[str]]:
    """Returns the sets of broken links, without those that only swap the followers."""
    found = []
    for count in range(len(LINKS) + 1):
        for links in itertools.combinations(LINKS, count):
            if sorted(links) <= sorted(link.translate(SWAP_FOLLOWERS) for link in links):
                found.append(sorted(links))
    return found


def majority(broken: list[str]) -> str | None:
    """Returns two Regions that can connect to each other, if possible without the leader."""
    return next((pair for pair in ("AB", "LA", "LB") if pair not in broken and pair[::-1] not in broken), None)


def seconds_to_move(cluster: Continents, broken: list[str], pair: str) -> float:
    """Breaks the links, and moves a key from the third Region to a follower of the majority."""
    leader = cluster.leader()
    regions = dict(zip("LAB", [leader, *(region for region in HOSTS if region != leader)], strict=True))
    key = cluster.replicated_key(next(regions[name] for name in regions if name not in pair))

    started = time.monotonic()
    for caller, callee in broken:
        cluster.drop(regions[caller], regions[callee], f"tcp dport {GRPC_PORT}")
        cluster.drop(regions[callee], regions[caller], f"tcp sport {GRPC_PORT}")
    cluster.move(key, regions[pair[1]])
    return time.monotonic() - started


@claim
def a_key_moves_in_every_pattern_with_a_majority() -> None:
    seconds = []
    with Continents(sys.argv[1], Links(us_eu=100, eu_ap=100, us_ap=100), EU) as cluster:
        cluster.start(*HOSTS)
        for broken in patterns():
            pair = majority(broken)
            if pair is None:
                continue
            name = " ".join(f"{caller}>{callee}" for caller, callee in broken) or "none"
            with about(f"the broken links {name}"):
                cluster.heal()
                seconds.append(seconds_to_move(cluster, broken, pair))
            print(f"        {name:<16} to {pair[1]}: {beside_target(seconds[-1], TARGET_SECONDS, 's')}", flush=True)

    slowest = beside_target(max(seconds), TARGET_SECONDS, "s")
    print(f"        {len(seconds)} patterns: median {statistics.median(seconds):.1f} s, slowest {slowest}")


if __name__ == "__main__":
    alone("benchmarks.broken_links")
    sys.exit(run(f"broken links, {sys.argv[1]}"))
