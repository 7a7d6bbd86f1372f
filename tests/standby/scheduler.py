"""Tries failures in Pacemaker's simulator, with the shipped pacemaker.xml: `python -m standby.scheduler MERIDIAN`."""

import re
import subprocess
import sys
import tempfile
import time
import xml.etree.ElementTree as Xml
from pathlib import Path

from harness.checks import claim, equal, holds, run

SHIPPED = Path(__file__).resolve().parents[2] / "deploy/standby/pacemaker.xml"
MACHINES = ("a", "b")
# Transitions after which the scheduler has nothing left to do.
ROUNDS = 6


class Simulation:
    """Two machines with current disks and a fencing device."""

    def __init__(self) -> None:
        self.work = tempfile.TemporaryDirectory()
        self.file = Path(self.work.name, "cib.xml")
        cib = Xml.Element("cib", {"validate-with": "pacemaker-3.9", "have-quorum": "1"})
        cib.attrib |= {"crm_feature_set": "3.16.1", "epoch": "1", "admin_epoch": "0", "num_updates": "0"}

        configuration = Xml.fromstring(SHIPPED.read_text())
        if configuration.find("crm_config") is None:
            configuration.insert(0, Xml.Element("crm_config"))
        configuration.insert(1, nodes := Xml.Element("nodes"))
        Xml.SubElement(configuration.find("resources"), "primitive", {"id": "fence", "class": "stonith", "type": "any"})
        cib.append(configuration)

        status = Xml.SubElement(cib, "status")
        volumes = [it.get("id") for it in configuration.iter("primitive") if it.get("type") == "drbd"]
        for name in MACHINES:
            scores = Xml.SubElement(
                Xml.SubElement(nodes, "node", id=name, uname=name), "instance_attributes", id=f"of-{name}"
            )
            for volume in volumes:
                Xml.SubElement(scores, "nvpair", id=f"{name}-{volume}", name=f"master-{volume}", value="10000")
            state = {"in_ccm": "true", "crmd": "online", "join": "member", "expected": "member"}
            Xml.SubElement(status, "node_state", state, id=name, uname=name)
        self.file.write_bytes(Xml.tostring(cib))

    def settle(self, *event: str, always: tuple[str, ...] = ()) -> str | None:
        """Returns the machine that runs the node after an event."""
        for number in range(ROUNDS):
            command = ["crm_simulate", "--simulate", f"--xml-file={self.file}", f"--save-output={self.file}", *always]
            output = subprocess.run([*command, *(() if number else event)], capture_output=True, text=True).stdout
        started = re.search(r"meridian-node\s.*Started (\w+)", output.split("Revised Cluster Status")[1])
        return started and started[1]


def other_than(machine: str | None) -> str:
    holds(machine, "the node runs")
    return next(name for name in MACHINES if name != machine)


@claim
def the_loss_of_either_machine_leaves_the_node_running() -> None:
    for loses_active in (True, False):
        simulation = Simulation()
        active = simulation.settle()
        lost, left = (active, other_than(active)) if loses_active else (other_than(active), active)
        equal(simulation.settle(f"--node-fail={lost}"), left)


@claim
def the_node_runs_although_no_machine_can_mount_the_backup_volume() -> None:
    (mount,) = [
        primitive.get("id")
        for primitive in Xml.fromstring(SHIPPED.read_text()).iter("primitive")
        if primitive.get("type") == "Filesystem" and "backup" in primitive.get("id")
    ]
    failures = tuple(f"--op-fail={mount}_start_0@{name}=1" for name in MACHINES)
    holds(Simulation().settle(always=failures), "the node runs")


@claim
def the_last_machine_runs_the_node_again_within_a_minute() -> None:
    simulation = Simulation()
    active = simulation.settle()
    equal(simulation.settle(f"--node-down={other_than(active)}"), active)
    for _ in range(5):
        simulation.settle(f"--op-inject=meridian-node_monitor_2000@{active}=7")

    later = time.strftime("--set-datetime=%Y-%m-%d %H:%M:%SZ", time.gmtime(time.time() + 60))
    equal(simulation.settle(always=(later,)), active)


if __name__ == "__main__":
    sys.exit(run("Pacemaker's decisions"))
