"""The pytest plugin: one cluster for the session, and the fixture `meridian`."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from pathlib import Path

import boto3
import pytest

from .cluster import Cluster, MeridianError

DEFAULT_SEED = Path(__file__).with_name("default-seed.toml")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("meridian_seed", "the cluster's seed file, relative to the root directory; default: only alias/app")
    parser.addini("meridian_options", "options of `meridian dev`, such as --kms-only --agent --user orders")


def cluster_around() -> Cluster | None:
    """Returns the cluster of `meridian dev -- pytest` or `meridian chaos run`, if pytest runs in one."""
    port = os.environ.get("MERIDIAN_DEV_PORT")
    try:
        return Cluster(int(port)) if port else None
    except MeridianError:
        return None


def options_of_environment(options: list[str]) -> list[str]:
    """Returns those options of `meridian dev` that `meridian dev env` has too."""
    chosen = []
    for index, option in enumerate(options):
        if option in ("--region", "--user"):
            chosen += options[index : index + 2]
        elif option.startswith(("--region=", "--user=", "--kms-only")):
            chosen.append(option)
    return chosen


@pytest.fixture(scope="session")
def meridian_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """The session's cluster, for fixtures that outlast a test. It changes no environment variable."""
    if around := cluster_around():
        yield around
        return

    options = shlex.split(pytestconfig.getini("meridian_options"))
    seed = pytestconfig.getini("meridian_seed")
    if not any(option.startswith(("--seed", "--demo")) for option in options):
        options += ["--seed", str(pytestconfig.rootpath / seed if seed else DEFAULT_SEED)]
    with Cluster.start(*options) as cluster:
        yield cluster


@pytest.fixture
def meridian(
    meridian_cluster: Cluster, pytestconfig: pytest.Config, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Cluster]:
    """The session's cluster. During the test, AWS clients that are created use it. Afterwards, every fault ends."""
    is_own = os.environ.get("MERIDIAN_DEV_PORT") != str(meridian_cluster.port)
    if is_own:
        options = options_of_environment(shlex.split(pytestconfig.getini("meridian_options")))
        for name, value in meridian_cluster.environment(*options).items():
            if value is None:
                monkeypatch.delenv(name, raising=False)
            else:
                monkeypatch.setenv(name, value)
        # `boto3.client` keeps the credentials of its first call.
        monkeypatch.setattr(boto3, "DEFAULT_SESSION", None)

    yield meridian_cluster

    # In a scenario, the faults that a test has not caused are the scenario's.
    if is_own or meridian_cluster.has_faults:
        meridian_cluster.reset()
