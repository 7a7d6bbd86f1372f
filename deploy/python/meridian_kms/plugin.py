"""The pytest plugin: one cluster for the session, and the fixture `meridian`.

pytest loads it in every suite, so only the fixtures import boto3 and the cluster's module.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from .cluster import Cluster

DEFAULT_SEED = Path(__file__).with_name("default-seed.toml")
# The variables that name the cluster around pytest, before a conftest.py or a fixture can change them.
AT_START = {name: os.environ.get(name) for name in ("MERIDIAN_DEV_PORT", "MERIDIAN_DEV_SEED", "XDG_RUNTIME_DIR")}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("meridian_seed", "the cluster's seed file, relative to the root directory; default: only alias/app")
    parser.addini("meridian_options", "options of `meridian dev`, such as --kms-only --agent --user orders")


def settings_of(config: pytest.Config) -> list[str]:
    """Returns the names of the plugin's settings that the project has."""
    return [name for name in ("meridian_seed", "meridian_options") if config.getini(name)]


def is_command_of_cluster() -> bool:
    """Returns whether pytest runs as the command of `meridian dev` or `meridian chaos run`."""
    return AT_START["MERIDIAN_DEV_SEED"] is not None


def port_around() -> str | None:
    return os.environ.get("MERIDIAN_DEV_PORT") or AT_START["MERIDIAN_DEV_PORT"]


def has_seed_option(config: pytest.Config) -> bool:
    return any(option.startswith(("--seed", "--demo")) for option in shlex.split(config.getini("meridian_options")))


def ignored_settings(config: pytest.Config) -> dict[str, str]:
    """Returns the project's settings that have no effect, each with the reason."""
    ignored = {}
    seed = config.getini("meridian_seed")
    if is_command_of_cluster():
        ignored = dict.fromkeys(settings_of(config), "the cluster around pytest is used")
        if Path(AT_START["MERIDIAN_DEV_SEED"] or "").resolve() == (config.rootpath / seed).resolve():
            ignored.pop("meridian_seed", None)
    elif seed and has_seed_option(config):
        ignored["meridian_seed"] = "meridian_options has a seed too"
    return ignored


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Says what counts, if the project and the environment describe different clusters."""
    for name, reason in ignored_settings(config).items():
        terminalreporter.line(f"meridian: {name} is ignored, because {reason}.", yellow=True)

    port = port_around()
    settings = settings_of(config)
    if port and settings and not is_command_of_cluster():
        terminalreporter.line(f"meridian: because of {settings[0]}, fixtures ignore MERIDIAN_DEV_PORT={port}.")


def cluster_around(config: pytest.Config) -> Cluster | None:
    """Returns the cluster that runs pytest as its command. A project without settings also gets its shell's cluster."""
    from .cluster import Cluster, MeridianError

    port = port_around()
    if not port or (settings_of(config) and not is_command_of_cluster()):
        return None

    workers = getattr(config, "workerinput", {}).get("workercount", 1)
    if is_command_of_cluster():
        with pytest.MonkeyPatch.context() as environment:
            environment.setenv("XDG_RUNTIME_DIR", AT_START["XDG_RUNTIME_DIR"] or "")
            return Cluster(int(port), is_shared=workers > 1)

    try:
        return Cluster(int(port), is_shared=workers > 1)
    except MeridianError:
        # The shell's cluster has ended.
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
def _meridian_cluster_around(pytestconfig: pytest.Config) -> Cluster | None:
    return cluster_around(pytestconfig)


@pytest.fixture(scope="session")
def meridian_cluster(pytestconfig: pytest.Config, _meridian_cluster_around: Cluster | None) -> Iterator[Cluster]:
    """The session's cluster, for fixtures that outlast a test. It changes no environment variable."""
    from .cluster import Cluster

    if _meridian_cluster_around:
        yield _meridian_cluster_around
        return

    options = shlex.split(pytestconfig.getini("meridian_options"))
    seed = pytestconfig.getini("meridian_seed")
    if not has_seed_option(pytestconfig):
        options += ["--seed", str(pytestconfig.rootpath / seed if seed else DEFAULT_SEED)]
    with Cluster.start(*options) as cluster:
        yield cluster


@pytest.fixture
def meridian(
    meridian_cluster: Cluster,
    _meridian_cluster_around: Cluster | None,
    pytestconfig: pytest.Config,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Cluster]:
    """The session's cluster. During the test, AWS clients that are created use it. Afterwards, every fault ends."""
    is_own = meridian_cluster is not _meridian_cluster_around
    variables: dict[str, str | None] = {}
    if is_own:
        options = options_of_environment(shlex.split(pytestconfig.getini("meridian_options")))
        variables = meridian_cluster.environment(*options)
    elif os.environ.get("MERIDIAN_DEV_PORT") != str(meridian_cluster.port):
        # Another fixture has emptied the environment.
        variables = meridian_cluster.environment()

    def point_at_cluster() -> None:
        for name, value in variables.items():
            if value is None:
                monkeypatch.delenv(name, raising=False)
            else:
                monkeypatch.setenv(name, value)
        if variables:
            # `boto3.client` keeps the credentials of its first call.
            monkeypatch.setattr("boto3.DEFAULT_SESSION", None)

    # A second MonkeyPatch would restore in another order than the test's own, and leave variables behind.
    undo = monkeypatch.undo

    def undo_changes_of_test() -> None:
        undo()
        point_at_cluster()

    point_at_cluster()
    with pytest.MonkeyPatch.context() as own:
        own.setattr(monkeypatch, "undo", undo_changes_of_test)
        yield meridian_cluster

    # In a scenario, the faults that a test has not caused are the scenario's.
    if is_own or meridian_cluster.has_faults:
        meridian_cluster.reset()
