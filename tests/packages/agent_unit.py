"""Starts and reloads the agent's unit under systemd: `python -m packages.agent_unit MERIDIAN`."""

import sys
from pathlib import Path

from harness.checks import claim, equal, eventually, run

from .machines import Machines

UNIT = Path(__file__).resolve().parents[2] / "deploy" / "meridian-agent.service"
HOST = "orders"
CALL = "AWS_ENDPOINT_URL=http://127.0.0.1:8760 aws kms generate-random --number-of-bytes 8"


def configure(secret: str) -> None:
    """Writes the agent's files, which only root can read."""
    profiles = f"[default]\naws_access_key_id = meridian\naws_secret_access_key = {secret}\n"
    for region, port in (("us-east-1", 8711), ("eu-west-1", 8712)):
        profiles += f"[profile {region}]\nendpoint_url = http://127.0.0.1:{port}\n"
    machines.run(
        HOST, f"umask 77; mkdir -p /etc/meridian-agent; cd $_; touch ca.pem; echo '{profiles}' > new; mv new aws.config"
    )


def fails_over() -> bool:
    return machines.succeeds(HOST, f'eval "$(meridian dev env)"; AWS_MAX_ATTEMPTS=1 {CALL}')


@claim
def the_unit_starts_and_only_the_agent_can_read_its_copy_of_the_secret() -> None:
    machines.put(HOST, Path(sys.argv[1]), "meridian")
    machines.put(HOST, UNIT, UNIT.name)
    machines.run(HOST, f"install meridian /usr/bin; cp {UNIT.name} /etc/systemd/system; systemd-run meridian dev")
    eventually("a cluster", lambda: machines.succeeds(HOST, "meridian status"))

    configure("an-outdated-secret")
    machines.run(HOST, "systemctl enable --now meridian-agent")
    eventually("the agent is ready", lambda: machines.succeeds(HOST, "meridian health --address 127.0.0.1:8760"))
    equal(
        [machines.succeeds(HOST, "cat /run/meridian-agent/aws.config", user) for user in ("root", "admin")],
        [True, False],
    )


@claim
def a_reload_gives_the_running_agent_the_new_access_key() -> None:
    process = machines.run(HOST, "systemctl show --property MainPID meridian-agent")
    machines.run(HOST, "meridian chaos kill us-east-1")
    equal(fails_over(), False)

    configure("meridian-dev")
    machines.run(HOST, "systemctl reload meridian-agent")
    eventually("the call fails over", fails_over)
    machines.run(HOST, "meridian agent status", "admin")
    equal(machines.run(HOST, "systemctl show --property MainPID meridian-agent"), process)


@claim
def the_agent_reads_the_original_authorities_once_every_user_may() -> None:
    target = "readlink -f /run/meridian-agent/ca.pem"
    equal(machines.run(HOST, target).strip(), "/run/meridian-agent/ca.pem")

    machines.run(HOST, "chmod a+rX /etc/meridian-agent /etc/meridian-agent/ca.pem")
    for action in ("reload", "restart"):
        machines.run(HOST, f"systemctl {action} meridian-agent")
        equal(machines.run(HOST, target).strip(), "/etc/meridian-agent/ca.pem")


if __name__ == "__main__":
    with Machines() as machines:
        machines.create(HOST)
        sys.exit(run("the agent's unit"))
