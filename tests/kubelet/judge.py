"""Judges a runbook by what the application's pods have seen."""

import functools
from collections.abc import Callable

from harness.checks import claim, equal, eventually

from . import node
from .installation import PATIENCE_SECONDS, until_healthy
from .manual import follow

# The rounds that each pod must add after a step, so that a hanging call cannot pass.
FURTHER_ROUNDS = 3


def start() -> None:
    follow("agent.md", "application.yaml")
    node.shell(f"kubectl rollout status deployment orders --timeout {PATIENCE_SECONDS}s")
    check()


def rounds(pod: str) -> list[str]:
    return node.shell(f"kubectl logs {pod} --container orders").splitlines()


def check(selector: str = "app=orders") -> None:
    """Checks that these pods still call, that none of their calls has ever failed, and that nothing was restarted."""
    pods = node.get("node", f"pods --selector {selector}")["items"]
    equal(bool(pods), True, f"a pod has the label {selector}")
    for pod in pods:
        name = pod["metadata"]["name"]
        wanted = len(rounds(name)) + FURTHER_ROUNDS
        eventually(f"{name} still calls", lambda name=name, wanted=wanted: len(rounds(name)) >= wanted)
        equal([line for line in rounds(name) if line != "ok"][:10], [], f"the failed rounds of {name}")

        containers = pod["status"].get("initContainerStatuses", []) + pod["status"]["containerStatuses"]
        equal({container["restartCount"] for container in containers}, {0}, f"the restarts in {name}")


def runbook(function: Callable[[], None]) -> None:
    """Adds a claim after which the cluster must be healthy, and during which no call of the application may fail."""

    @functools.wraps(function)
    def judged() -> None:
        function()
        until_healthy()
        check()

    claim(judged)
