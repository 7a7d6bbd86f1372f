"""The cluster of deploy/compose.yaml: the README's tour, and the commands of docs/containers.md as they are printed.

No registry is needed, so Prometheus is Debian's, and Grafana is not started.
"""

import json
import os
import re
import sys
import tempfile
import urllib.request
from pathlib import Path

from harness import page
from harness.checks import claim, equal, eventually, holds, run
from harness.regions import AP, EU, US
from harness.tour import follow_tour

from . import bases
from .sources import BUILD_SECONDS, BUILDER, CLONE, base_images
from .tools import PORT, PREFIX, ROOT, attempt, call, from_conda

PROJECT = f"{PREFIX}-compose"
COMPOSE = ["docker", "compose", "--file", CLONE / "deploy/compose.yaml"]
# Like the image of Prometheus' makers.
PROMETHEUS = """RUN install -d -o nobody /prometheus
USER nobody
CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]"""
# Takes the place of the commands that only a development cluster has.
PRELUDE = f"""
set -o pipefail
meridian() {{
  case "$1 $2" in
    "dev env") {CLONE}/deploy/compose/env | grep -v '^function' ;;
    "chaos kill") docker kill {PROJECT}-$3 ;;
    "chaos restart") docker start {PROJECT}-$3 && until meridian status >/dev/null 2>&1; do sleep 1; done ;;
    *) {CLONE}/deploy/compose/meridian "$@" ;;
  esac
}}
eval "$(meridian dev env)"
"""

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
}


def compose(*arguments: str) -> str:
    return call(*COMPOSE, *arguments, env=environment, seconds=BUILD_SECONDS)


def prometheus(path: str) -> dict:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{PORT + 1}/api/v1/{path}", timeout=10) as answer:
            return json.load(answer)["data"]
    except OSError:
        return {}


@claim
def the_cluster_starts_with_one_port_on_loopback() -> None:
    plugins = Path(home.name, ".docker/cli-plugins")
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(from_conda("docker-compose=2.40.1") / "docker-compose")
    environment.update(base_images())
    compose("up", "--build", "--detach", "--wait")
    published = re.findall(r"\S+(?=->)", compose("ps", "--format", "{{.Ports}}"))
    equal(published, [f"127.0.0.1:{PORT}"])


@claim
def the_tour_works() -> None:
    follow_tour(PRELUDE, home.name, environment)


@claim
def the_page_works_with_an_outage_a_partition_a_restart_and_a_lost_volume() -> None:
    text = (ROOT / "docs/containers.md").read_text()
    copy = Path(home.name, "containers.md")
    copy.write_text(re.sub(rf"\bmeridian(?=_|-({US}|{EU}|{AP}))", PROJECT, text))
    page.follow(copy, CLONE, environment, seconds=1200, section="Three Regions with Compose", talkative=True)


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
    sys.exit(code)
