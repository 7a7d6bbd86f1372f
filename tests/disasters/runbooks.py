"""The operator's restores, and the way back after the control log has lost changes."""

import contextlib
import json
import re
import time
from pathlib import Path
from typing import Any

from harness.checks import fail

from .ledger import ABSENT, ALIAS, MATERIAL, Cell
from .reading import NoAnswer, ask
from .run import Run
from .site import REGIONS
from .traffic import ALIASES, Key, first_cells, policy


def restore_arguments(run: Run, region: str, source: Path) -> list[str]:
    return ["restore", str(source), "--identity", str(run.site.keys / "identity.key"), "--to", region, "--yes"]


def restore(run: Run, region: str, source: Path, may_advise: bool = False) -> None:
    """Restores a source. It may say that a later one is needed, and with `may_advise` that a key must be replicated."""
    run.say(f"{region}: restore {source.name}")
    advice = ("still incomplete", "replicate the key") if may_advise else ("still incomplete",)
    run.site.insist(*restore_arguments(run, region, source), advice=advice)


def restore_damaged_folder(run: Run, region: str, damaged: Path) -> None:
    """Repeats a restore until it ends with 0. It reports the damaged file until the node's next full backup."""

    def is_covered() -> bool:
        result = run.site.command(*restore_arguments(run, region, damaged.parent))
        if result.code not in (0, 69) and not (result.code == 64 and damaged.name in result.errors):
            fail(f"meridian restore {damaged.parent}: {result}")
        return result.code == 0

    run.site.until(f"a full backup covers {damaged.name}", is_covered)


def interrupt_restore(run: Run, region: str, source: Path) -> None:
    """Kills the node or the command when the restore has begun to write."""
    site, kills_node, delay = run.site, run.chance(0.7), run.random.uniform(0, 0.05)
    run.say(f"{region}: restore {source.name}, and kill the {'node' if kills_node else 'command'}")

    def size() -> int:
        total = 0
        for file in site.folder(region).glob("*.changes"):
            # The running node removes old files.
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_size
        return total

    # Without the Region's client, only the restore makes the folder grow.
    with run.traffic.keys[region].busy:
        before, command = size(), site.spawn(*restore_arguments(run, region, source))
        while command.poll() is None and size() == before:
            time.sleep(0.001)
        time.sleep(delay if delay > 0.025 else 0)
        if kills_node:
            site.kill(region)
            site.launch(region)
        else:
            command.kill()
    site.finish(command)
    site.await_health()


def restore_in_any_order(run: Run, region: str, needed: list[Path], may_advise: bool = False) -> None:
    """Restores the needed sources and some of the kept ones."""
    kept = run.sources[region]
    sources = needed + run.random.sample(kept, min(len(kept), run.random.randint(0 if needed else 1, 2)))
    run.random.shuffle(sources)
    for source in sources:
        if run.chance(0.25):
            interrupt_restore(run, region, source)
        restore(run, region, source, may_advise)


def accept_loss(run: Run, region: str) -> None:
    """Gives up the changes that have missed the folder. No other disaster may need this."""
    if region in run.incomplete:
        run.incomplete.remove(region)
        run.say(f"{region}: stop-waiting")
        run.site.insist("region", "stop-waiting", region, "--yes")


def recover(run: Run) -> None:
    run.say("recover")
    plan = re.search(r"recover apply --plan (\w+)", output := run.site.insist("recover", "plan"))
    if plan is None:
        fail(f"no Region leads, and `meridian recover plan` has no plan:\n{output}")
    run.site.insist("recover", "apply", "--plan", plan[1], "--yes")


def restore_all_folders(run: Run, since: float) -> None:
    """Ends the runbooks after which the control log lacks the changes after `since`."""
    run.site.await_health()
    for snapshots in run.snapshots.values():
        snapshots.clear()
    for region in run.random.sample(REGIONS, len(REGIONS)):
        restore_in_any_order(run, region, [run.site.folder(region)], may_advise=True)
    for region in REGIONS:
        with run.traffic.paused():
            dropped = [key for key in run.traffic.keys[region].keys if is_dropped(run, region, key, since)]
            for key in dropped:
                replicate_again(run, region, key)
        if dropped:
            restore(run, region, run.site.folder(region))
    # Every source is merged, so a client wants each suspended deletion or expiry.
    # The control log may have lost the deletion.
    run.say("apply the suspended deletions and expiries")
    for region in REGIONS:
        run.site.insist("region", "held-dates", region, "--apply", "--yes")
    accept_lost_shared_changes(run)


def accept_lost_shared_changes(run: Run) -> None:
    """Gives up the users and access keys that only the lost end of the control log had."""
    for region, status in run.site.status().items():
        findings = {it["name"] for it in status.get("findings", [])}
        # The command also ends `incomplete`, which would hide a loss that the run must report.
        if "lost-changes" in findings and "incomplete" not in findings:
            run.say(f"{region}: accept the lost shared changes")
            run.site.insist("region", "stop-waiting", region, "--yes")


def describe_as_operator(run: Run, key: Key) -> dict[str, Any]:
    return json.loads(run.site.insist("keys", "describe", key.id, "--output", "json"))


def key_state(run: Run, region: str, key: Key) -> str | None:
    """Returns the state of a key in a Region, or None if the Region does not have it."""
    connection = run.traffic.keys[region].connection
    connection.http.close()
    answer = ask(connection, "DescribeKey", {"KeyId": key.id}, "NotFoundException", "DependencyTimeoutException")
    # A rolled-back Region serves no key while its folder has a replica that must be replicated again.
    if answer.code == "DependencyTimeoutException" and "serves no keys" in answer.message:
        holders = describe_as_operator(run, key)["holders"]
        return next((holder["key_state"] for holder in holders if holder["region"] == region), None)
    # Another Region with such a folder says this of an unknown key.
    if answer.code == "DependencyTimeoutException" and "not restored all changes" not in answer.message:
        raise NoAnswer(f"DescribeKey {key.id}: {answer}")
    return answer.json.get("KeyMetadata", {}).get("KeyState")


def is_dropped(run: Run, region: str, key: Key, since: float) -> bool:
    """Returns whether a replica is missing that only the lost end of the control log had."""
    first = run.ledger.writes[Cell(region, key.id, "policy")][0]
    is_new_replica = first.answered >= since and not first.value.startswith(region)
    return is_new_replica and not run.ledger.is_due(region, key.id, run.site.now()) and not key_state(run, region, key)


def replicate_again(run: Run, region: str, key: Key) -> None:
    """Makes a new replica as the key's owner. It may have new properties, but must get the former one's material."""
    run.say(f"{region}: replicate {key.id} again")
    owner = run.traffic.keys[describe_as_operator(run, key)["key"]["primary_region"]]
    if key.material and run.ledger.last(owner.cell(key, MATERIAL)) == ABSENT:
        # As at AWS, a primary key that waits for its import cannot be replicated.
        owner.change_import(key)
    owner.set_state(key, "CancelKeyDeletion")
    owner.set_state(key, "EnableKey")
    name, sent = owner.unique() + "-again", run.site.now()
    ask(
        owner.connection,
        "ReplicateKey",
        {"KeyId": key.id, "ReplicaRegion": region, "Policy": policy(name), "Description": name},
    )
    cells = {cell: ABSENT for cell in run.ledger.writes if cell[:2] == (region, key.id)} | first_cells(
        region, key, name
    )
    aliases = (Cell(region, alias, ALIAS) for alias in ALIASES)
    cells |= {cell: ABSENT for cell in aliases if run.ledger.may_be(cell, key.id)}
    owner.record({cell: value for cell, value in cells.items() if cell.name != MATERIAL}, sent, False)
    run.site.until(f"{key.id} in {region}", lambda: key_state(run, region, key) not in (None, "Creating"))
