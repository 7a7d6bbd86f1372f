"""Links that drop large packets, as after a wrong MTU: `python -m acceptance.large_packets MERIDIAN`.

Heartbeats and probes still pass, and entries of the control log do not. nftables drops the packets, in network
namespaces of this script.
"""

import sys

from harness.alone import alone
from harness.checks import claim, eventually, holds, run
from harness.continents import HOSTS, Continents, Links
from harness.regions import EU

LARGE = "meta length > 1000"
# Makes an entry of the control log that needs a large packet.
DESCRIPTION = "x" * 4000


def the_others_work_without(is_leader: bool, sends: bool, receives: bool) -> None:
    """Drops the large packets that one Region sends or receives. The two others must still make shared changes."""
    with Continents(sys.argv[1], Links(us_eu=10, eu_ap=10, us_ap=10), EU) as cluster:
        cluster.start(*HOSTS)
        leader = cluster.leader()
        struck = next(region for region in HOSTS if (region == leader) == is_leader)
        others = [region for region in HOSTS if region != struck]
        key = cluster.replicated_key(struck)

        for other in others:
            if sends:
                cluster.drop(struck, other, LARGE)
            if receives:
                cluster.drop(other, struck, LARGE)

        created = []
        for other in others:
            kms = cluster.kms(other)
            answer = eventually(
                f"{other} creates a key", lambda kms=kms: kms.create_key(MultiRegion=True, Description=DESCRIPTION)
            )
            created.append(answer["KeyMetadata"]["KeyId"])
        cluster.move(key, others[0])
        cluster.run("identity", "user", "create", "during-the-fault")
        holds(sum(map(cluster.dropped, HOSTS)) > 0, "no packet was dropped")

        cluster.heal()
        for made in created:
            eventually(
                f"{struck} catches up", lambda made=made: cluster.succeeds("keys", "describe", made, "--region", struck)
            )


@claim
def a_leader_that_can_send_no_large_packet_is_replaced() -> None:
    the_others_work_without(is_leader=True, sends=True, receives=False)


@claim
def a_leader_that_receives_no_large_packet_is_replaced() -> None:
    the_others_work_without(is_leader=True, sends=False, receives=True)


@claim
def a_follower_without_large_packets_does_not_stop_the_others() -> None:
    the_others_work_without(is_leader=False, sends=True, receives=True)


if __name__ == "__main__":
    alone("acceptance.large_packets")
    sys.exit(run(f"large packets, {sys.argv[1]}"))
