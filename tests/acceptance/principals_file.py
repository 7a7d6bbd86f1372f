"""Compares `docs/configuration.md#principalstoml` with what a node accepts.

Usage: `python -m acceptance.principals_file MERIDIAN`.
"""

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

from harness.alone import alone
from harness.checks import about, claim, equal, holds, refused, run
from harness.cluster import COMMAND_SECONDS
from harness.installed import API_PORT, Installed
from harness.page import blocks, text_of
from harness.regions import US, create, session

PAGE = Path(__file__).resolve().parents[2] / "docs" / "configuration.md"
HOST = "127.0.0.2"
(EXAMPLE,) = blocks(PAGE, "toml")
ADMINISTRATOR, ORDERS = tomllib.loads(EXAMPLE)["principal"]
SECTION = text_of(PAGE, "principals.toml")
# Default and bounds of each key in the section's table.
ROWS = {key: rest for key, *rest in re.findall(r"^\| `(\w+)` \| (.*?) \| (.*?) \|", SECTION, re.MULTILINE)}


def toml(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{json.dumps(key)} = {toml(inner)}" for key, inner in value.items()) + "}"
    return json.dumps(value)


def mistakes(**changes: Any) -> str:
    """Returns what `node --check` reports for the example's second principal with these values; `None` omits a key."""
    fields = {key: value for key, value in {**ORDERS, **changes}.items() if value is not None}
    (cluster.directory / US / "principals.toml").write_text(f"principal = [{toml(fields)}]")
    command = [cluster.binary, "node", "--check", "--config", str(cluster.directory / US / "node.toml")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_SECONDS)
    return done.stdout + done.stderr if done.returncode else ""


def numbers(key: str) -> list[int]:
    return [int(number) for number in re.findall(r"(?<![-`])\b\d+\b(?![-`])", ROWS[key][1])]


@claim
def the_table_has_every_key_and_says_which_are_required() -> None:
    known = re.search(r"unknown field; there are ([a-z_, ]+)", mistakes(colour="red"))[1]
    equal(set(ROWS), set(re.split(", | and ", known.strip())))
    for key, (default, _) in ROWS.items():
        equal(f"{key}: is missing" in mistakes(**{key: None}), default == "required", key)


@claim
def the_bounds_of_the_table_are_those_of_the_node() -> None:
    (shortest, longest), (secret,), (digits,) = numbers("access_key"), numbers("secret_key"), numbers("account")
    tags, _, tag_key, tag_value = numbers("tags")
    # Each key, the value of a size, the size at the bound, and the step beyond it.
    for key, value, bound, step in [
        ("access_key", "A".__mul__, shortest, -1),
        ("access_key", "A".__mul__, longest, 1),
        ("secret_key", "s".__mul__, secret, -1),
        ("account", "1".__mul__, digits, 1),
        ("tags", lambda size: {f"t{number}": "" for number in range(size)}, tags, 1),
        ("tags", lambda size: {"k" * size: ""}, tag_key, 1),
        ("tags", lambda size: {"k": "v" * size}, tag_value, 1),
    ]:
        with about(f"{key} at {bound}"):
            equal(mistakes(**{key: value(bound)}), "")
            holds(f".{key}: must" in mistakes(**{key: value(bound + step)}), "the next size is refused")


@claim
def the_example_allows_what_its_comment_says() -> None:
    (cluster.directory / US / "principals.toml").write_text(EXAMPLE)
    cluster.start(US)
    options = {"endpoint_url": f"https://{HOST}:{API_PORT}", "verify": str(cluster.authority)}
    administrator, orders = (
        session(US, principal["access_key"], principal["secret_key"]).client("kms", **options)
        for principal in (ADMINISTRATOR, ORDERS)
    )
    own, other = (create(administrator, Tags=[{"TagKey": "team", "TagValue": team}]) for team in ("orders", "billing"))
    blobs = {key: administrator.encrypt(KeyId=key, Plaintext=b"text")["CiphertextBlob"] for key in (own, other)}
    equal(orders.decrypt(CiphertextBlob=blobs[own])["Plaintext"], b"text")
    refused("AccessDeniedException", None, orders.decrypt, CiphertextBlob=blobs[other])
    refused("AccessDeniedException", None, orders.encrypt, KeyId=own, Plaintext=b"text")


if __name__ == "__main__":
    alone("acceptance.principals_file")
    with Installed(sys.argv[1], {US: HOST}) as cluster:
        sys.exit(run(f"the page of principals.toml, {sys.argv[1]}"))
