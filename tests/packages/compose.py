"""The cluster of deploy/compose.yaml: the tour, the console, and the commands of examples/compose.md as printed.

No registry is needed, so Prometheus is Debian's, and Grafana is not started.
"""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

from acceptance.console.scene import Console
from harness import page
from harness.checks import claim, equal, eventually, holds, run
from harness.regions import ACCOUNT, AP, EU, US
from harness.tour import follow_tour

from . import bases
from .sources import BUILD_SECONDS, BUILDER, CLONE, build_arguments
from .tools import COMMAND_SECONDS, PORT, PREFIX, ROOT, attempt, call, install_compose

PAGE = ROOT / "examples/compose.md"
PROJECT = f"{PREFIX}-compose"
COMPOSE = ["docker", "compose", "--file", CLONE / "deploy/compose.yaml"]
# Like the image of Prometheus' makers.
PROMETHEUS = """RUN install -d -o nobody /prometheus
USER nobody
CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]"""
PRELUDE = f'set -o pipefail\neval "$({CLONE}/deploy/compose/env)"\n'
MERIDIAN = CLONE / "deploy/compose/meridian"
CONSOLE_PORT = PORT + 2
# A user and a group that no container has.
OWNER = (4321, 4322)

home = tempfile.TemporaryDirectory()
environment = {
    "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
    "HOME": home.name,
    "AWS_EC2_METADATA_DISABLED": "true",
    "COMPOSE_PROJECT_NAME": PROJECT,
    **BUILDER,
    "COMPOSE_BAKE": "false",
    "ENDPOINT_PORT": str(PORT),
    "PROMETHEUS_PORT": str(PORT + 1),
    "CONSOLE_PORT": str(CONSOLE_PORT),
}


def compose(*arguments: str) -> str:
    return call(*COMPOSE, *arguments, env=environment, seconds=BUILD_SECONDS)


def published() -> list[str]:
    """Returns the host's addresses that lead to containers of the cluster."""
    ports = call("docker", "ps", f"--filter=label=com.docker.compose.project={PROJECT}", "--format={{.Ports}}")
    return sorted(re.findall(r"\S+(?=->)", ports))


def prometheus(path: str) -> dict:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{PORT + 1}/api/v1/{path}", timeout=10) as answer:
            return json.load(answer)["data"]
    except OSError:
        return {}


@claim
def the_cluster_starts_with_one_port_on_loopback() -> None:
    install_compose(Path(home.name))
    environment.update(build_arguments())
    compose("up", "--build", "--detach", "--wait")
    equal(published(), [f"127.0.0.1:{PORT}"])


@claim
def the_mirror_has_a_verified_copy_of_every_region() -> None:
    def is_complete() -> bool:
        verified = attempt(MERIDIAN, "audit", "verify", "--mirror", "/mirror", cwd=home.name, env=environment)
        return verified.returncode == 0 and all(f"{region}/0001" in verified.stdout for region in (US, EU, AP))

    eventually("the mirror has verified copies", is_complete)


@claim
def the_tour_works() -> None:
    follow_tour(PRELUDE, home.name, environment)


@claim
def dev_env_makes_the_shell_the_administrator_again() -> None:
    script = """export AWS_ACCESS_KEY_ID=other AWS_SESSION_TOKEN=other
        eval "$(meridian dev env)"
        aws sts get-caller-identity --query Arn --output text"""
    equal(call("bash", "-c", PRELUDE + script, env=environment), f"arn:aws:iam::{ACCOUNT}:user/meridian")
    refused = attempt(MERIDIAN, "chaos", "isolate", US, env=environment)
    holds(refused.returncode == 2 and "Compose has only" in refused.stderr, f"other faults are refused: {refused}")


@claim
def the_console_answers_on_the_loopback_of_the_host_until_ctrl_c() -> None:
    (block,) = page.blocks(PAGE, "bash")
    output = Path(home.name, "console.out")
    options = {"cwd": home.name, "env": environment, "stdin": subprocess.DEVNULL, "start_new_session": True}
    with output.open("w") as file, subprocess.Popen(["bash", "-c", PRELUDE + block], stdout=file, **options) as shell:
        try:
            link = eventually("the link", lambda: re.search(r"^http://.*\n", output.read_text(), re.M), COMMAND_SECONDS)
            equal(published(), sorted(f"127.0.0.1:{port}" for port in (PORT, CONSOLE_PORT)))
            console = Console(link[0].strip())
            equal(console.origin, f"http://127.0.0.1:{CONSOLE_PORT}")
            equal(console.request("").status, 401, "before the sign-in")
            console.cookie = (
                console.request(console.link.removeprefix(console.base)).headers["Set-Cookie"].split(";")[0]
            )
            eventually("the console reaches every Region", lambda: console.request("").text.count("card good") == 3)
            equal(console.request("", Host=f"example.net:{CONSOLE_PORT}").status, 421, "with another host name")
            equal(console.request("apply", {"plan": "0"}).status, 409, "a form passes the checks of origin and mode")
        finally:
            os.killpg(shell.pid, signal.SIGINT)
            shell.wait(COMMAND_SECONDS)
    eventually("the port is closed", lambda: published() == [f"127.0.0.1:{PORT}"])


@claim
def new_files_belong_to_the_owner_of_the_directory() -> None:
    with tempfile.TemporaryDirectory() as work:
        os.chown(work, *OWNER)
        options = {"cwd": work, "env": environment}
        call(MERIDIAN, "operator", "create", "auditor", "--rights=read", "--out=auditor", **options)
        equal({(file.stat().st_uid, file.stat().st_gid) for file in Path(work).rglob("*")}, {OWNER})
        call(MERIDIAN, "status", "--cluster", "auditor", **options)
        call(MERIDIAN, "audit", "verify", **options)


@claim
def the_page_works_with_an_outage_a_partition_a_restart_and_a_lost_volume() -> None:
    copy = Path(home.name, PAGE.name)
    copy.write_text(re.sub(rf"\bmeridian(?=_|-({US}|{EU}|{AP}))", PROJECT, PAGE.read_text()))
    page.follow(copy, CLONE, environment, seconds=1200, talkative=True)


@claim
def prometheus_has_the_regions_and_the_rules() -> None:
    environment["PROMETHEUS_IMAGE"] = bases.with_packages("meridian-test/prometheus", "prometheus", PROMETHEUS)
    compose("up", "--detach", "prometheus")

    def regions() -> set[str]:
        return {series["metric"]["instance"] for series in prometheus("query?query=meridian_keys").get("result", [])}

    eventually("every Region is scraped", lambda: regions() == {US, EU, AP})
    loaded = [rule["name"] for group in prometheus("rules")["groups"] for rule in group["rules"]]
    equal(
        sorted(loaded),
        sorted(re.findall(r"alert: (\w+)", (CLONE / "deploy/prometheus/meridian.rules.yml").read_text())),
    )
    grafana = json.loads(compose("--profile", "monitoring", "config", "--format", "json"))["services"]["grafana"]
    holds(all(Path(volume["source"]).is_file() for volume in grafana["volumes"]), "Grafana's files exist")


@claim
def the_setup_never_replaces_the_keys_of_a_region() -> None:
    compose("--profile", "monitoring", "down")
    call("docker", "volume", "rm", f"{PROJECT}_cluster")
    refused = attempt(*COMPOSE, "run", "--rm", "setup", env=environment)
    holds(refused.returncode == 64 and "has a root key" in refused.stderr, f"the setup refuses: {refused}")


if __name__ == "__main__":
    try:
        code = run("Compose")
        if code:
            print(attempt(*COMPOSE, "logs", "--tail=5", env=environment).stdout)
    finally:
        attempt(*COMPOSE, "--profile=*", "down", "--volumes", "--timeout=1", "--rmi=local", env=environment)
        # The page's commands write into the clone, from which a release is built later.
        call("git", "clean", "--force", "-d", cwd=CLONE)
    sys.exit(code)
