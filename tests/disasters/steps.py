"""The disasters. Each begins in a healthy cluster and follows its runbook to the end."""

import time
from collections.abc import Callable
from pathlib import Path

from harness.checks import fail

from .ledger import SHARED, Gap
from .reading import NoAnswer, read_keys
from .run import Run, Snapshot, report
from .runbooks import recover, restore_all_folders, restore_in_any_order
from .site import REGIONS, copy

# How long the operator waits for a leader before following the runbook for a lost majority.
ELECTION_SECONDS = 8
# Below the clients' timeout. A request that a client has given up could otherwise take effect after its next one.
FROZEN_SECONDS = 8


def others(region: str) -> list[str]:
    return [other for other in REGIONS if other != region]


def start_and_restore(run: Run, region: str, away: Path | None = None) -> None:
    """Starts a node whose disk lacks changes. Its folder is late if it is `away`."""
    site = run.site
    if site.self_restore and run.chance(0.3):
        delay = run.random.uniform(0.1, 2)
        run.say(f"{region}: start, and kill after {delay:.1f} s")
        site.launch(region)
        time.sleep(delay)
        site.kill(region)
    run.say(f"{region}: start")
    site.launch(region)
    await_restore(run, region, away)


def await_restore(run: Run, region: str, away: Path | None = None) -> None:
    """Waits until a node that has started has restored itself, or restores it."""
    site = run.site
    if away:
        site.until(f"{region} answers", lambda: site.status()[region].get("applied_index"))
        run.try_work(region)
        return_folder(run, region, away)
    elif site.self_restore:
        site.await_ready(region)
        run.check_at_once(region)
    site.await_health()
    if not site.self_restore:
        run.try_work(region)
        restore_in_any_order(run, region, [site.folder(region)])


def take_folder(run: Run, region: str) -> Path:
    run.say(f"{region}: the folder goes away")
    return run.site.folder(region).rename(run.site.new_place("away"))


def return_folder(run: Run, region: str, away: Path) -> None:
    run.say(f"{region}: the folder returns")
    away.rename(run.site.folder(region))


def kill_with_folder(run: Run, region: str) -> Path | None:
    """Kills a node whose disk is about to be destroyed. Its folder may have gone away before, and may be late."""
    since, away = run.site.now(), None
    if run.chance(0.2):
        away = take_folder(run, region)
        run.try_work(region)
    run.say(f"{region}: kill")
    run.site.kill(region)
    if away:
        run.ledger.gaps.append(Gap(region, since, run.site.now()))
        return_folder(run, region, away)
    return take_folder(run, region) if run.chance(0.3) else None


def put_back(run: Run, region: str, snapshot: Snapshot) -> None:
    run.say(f"{region}: put {snapshot.data.name} back")
    copy(snapshot.data, run.site.data(region), snapshot.is_image)


def delete_disk(run: Run, region: str) -> None:
    run.say(f"{region}: delete the disk")
    run.site.delete_disk(region)


def lost_disk(run: Run, region: str) -> None:
    away = kill_with_folder(run, region)
    delete_disk(run, region)
    start_and_restore(run, region, away)


def lost_disk_twice(run: Run, region: str) -> None:
    """The Region serves from an empty disk, and loses that too before an operator comes."""
    run.say(f"{region}: kill, delete the disk, start")
    run.site.kill(region)
    run.site.delete_disk(region)
    run.site.launch(region)
    run.site.await_health()
    run.try_work(region)
    run.random.choice([lost_disk, older_copy, lost_machine])(run, region)


def lost_disk_and_late_folder(run: Run, region: str) -> None:
    """A Region that restores itself must not deny a key while it waits for its folder."""
    site = run.site
    run.say(f"{region}: kill")
    site.kill(region)
    away = take_folder(run, region)
    delete_disk(run, region)
    site.launch(region)

    def denies_no_key() -> bool:
        with run.traffic.keys[region].busy:
            try:
                report(run.ledger.differences(read_keys(site, run.ledger, region, single_region_only=True)))
            except NoAnswer as error:
                return "ConnectionRefused" not in str(error)
        return True

    site.await_ready(region)
    if site.self_restore:
        site.until(f"{region} answers", denies_no_key)
    run.try_work(region)
    run.say(f"{region}: kill")
    site.kill(region)
    start_and_restore(run, region, away)


def loss_beside_frozen_region(run: Run, region: str) -> None:
    """A node starts with an empty disk or an older copy while another one does not answer, so no leader can fill it."""
    site, frozen, seconds = run.site, run.random.choice(others(region)), run.random.uniform(1, FROZEN_SECONDS)
    run.say(f"{frozen}: freeze; {region}: kill")
    with site.frozen(frozen):
        site.kill(region)
        if run.chance(0.5):
            delete_disk(run, region)
        else:
            put_back(run, region, run.random.choice(run.snapshots[region]))
        run.say(f"{region}: start")
        site.launch(region)
        time.sleep(seconds)
    run.say(f"{frozen}: continue")
    await_restore(run, region)


def older_copy(run: Run, region: str) -> None:
    away = kill_with_folder(run, region)
    put_back(run, region, run.random.choice(run.snapshots[region]))
    start_and_restore(run, region, away)


def older_folder(run: Run, region: str) -> None:
    """The disk is intact, and has to fill the folder again before it is lost."""
    snapshot = run.random.choice(run.snapshots[region])
    run.say(f"{region}: kill, put {snapshot.folder.name} back, start")
    run.site.kill(region)
    copy(snapshot.folder, run.site.folder(region))
    run.site.launch(region)
    run.site.await_health()
    run.work(region)
    lost_disk(run, region)


def older_machine(run: Run, region: str) -> None:
    """Disk and folder return to one moment. The operator has kept the last folder, and restores it."""
    site, snapshot = run.site, run.random.choice(run.snapshots[region])
    site.kill(region)
    last = site.folder(region).rename(site.new_place(f"{region}-last-folder"))
    run.say(f"{region}: kill, keep {last.name}, put {snapshot.folder.name} back")
    copy(snapshot.folder, site.folder(region))
    put_back(run, region, snapshot)
    site.launch(region)
    site.await_health()
    run.try_work(region)
    restore_in_any_order(run, region, [last])
    run.sources[region].append(last)


def folder_away(run: Run, region: str) -> None:
    away = take_folder(run, region)
    run.try_work(region)
    if run.chance(0.5):
        run.say(f"{region}: kill, start")
        run.site.kill(region)
        run.site.launch(region)
        run.try_work(region)
    return_folder(run, region, away)


def needless_restores(run: Run, region: str) -> None:
    restore_in_any_order(run, region, [])


def replace(run: Run, region: str) -> None:
    run.say(f"{region}: region replace")
    run.site.delete_disk(region)
    run.site.replace(region)
    run.snapshots[region].clear()


def lost_machine(run: Run, region: str) -> None:
    away = kill_with_folder(run, region)
    replace(run, region)
    start_and_restore(run, region, away)


def lose_majority(run: Run, since: float, lost: list[str]) -> None:
    """Kills Regions that have the end of the control log, which no survivor has after `since`.

    A folder gets a shared change after its acknowledgement, so the directory rests for a moment before.
    """
    run.check(*lost)
    with run.traffic.directory.busy:
        for region in lost:
            run.work(region)
        run.say(f"kill {', '.join(lost)}")
        run.site.kill(*lost)
    run.ledger.gaps.append(Gap(SHARED, since, run.site.now()))


def lost_majority(run: Run, survivor: str) -> None:
    """Two machines or their disks are lost. The survivor may have been down, and lack their last changes."""
    site, lost, since = run.site, others(survivor), run.site.now()
    # The survivor has applied everything before this check.
    run.check(survivor)
    was_down = run.chance(0.6)
    if was_down:
        run.say(f"{survivor}: kill")
        site.kill(survivor)
        run.traffic.await_changes(run.traffic.directory, 3)
    lose_majority(run, since, lost)
    keeps_machines = run.chance(0.4)
    for region in lost:
        delete_disk(run, region)
    site.launch(*([survivor] if was_down else []), *(lost if keeps_machines else []))
    site.until("the nodes answer", lambda: all("doubt" in it for at, it in site.status().items() if at in site.nodes))
    if not keeps_machines:
        site.until("the majority counts as lost", lambda: "recover apply" in site.command("recover", "plan").output)
        recover(run)
        for region in lost:
            replace(run, region)
            site.launch(region)
            site.await_health()
    elif not site.reaches(lambda: all(map(site.is_ready, REGIONS)) and site.has_leader(), ELECTION_SECONDS):
        recover(run)
    restore_all_folders(run, since)


def restored_cluster(run: Run, last: str) -> None:
    """All Regions start from copies, or two do and the last one returns late with its intact disk."""
    site, since, is_late = run.site, run.site.now(), run.chance(0.5)
    run.check(*REGIONS)
    copies = {region: run.take_snapshot(region, is_image=False) for region in (others(last) if is_late else REGIONS)}
    run.traffic.await_changes(run.traffic.directory, 3)
    lose_majority(run, since, list(REGIONS))
    for region, snapshot in copies.items():
        put_back(run, region, snapshot)
    site.launch(*copies)
    site.until("the copies are recognised", lambda: all(site.status()[region].get("doubt") for region in copies))
    run.say("region accept-restored")
    # It ends with 69 for a Region that does not answer, and accepts the others.
    result = site.command("region", "accept-restored", "--yes")
    if result.code not in ((0, 69) if is_late else (0,)):
        fail(f"meridian region accept-restored: {result}")
    site.await_health()
    if is_late:
        run.try_work(others(last)[0])
        run.say(f"{last}: start")
        site.launch(last)
        # Its disk has the revocations, so they need no restore.
        run.check_directory()
    restore_all_folders(run, since)


# Each with its weight.
DISASTERS: dict[Callable[[Run, str], None], int] = {
    lost_disk: 3,
    lost_disk_twice: 2,
    lost_disk_and_late_folder: 1,
    loss_beside_frozen_region: 2,
    older_copy: 4,
    older_folder: 1,
    older_machine: 2,
    folder_away: 1,
    needless_restores: 1,
    lost_machine: 2,
    lost_majority: 2,
    restored_cluster: 2,
}


def draw_disasters(run: Run, count: int, names: list[str]) -> None:
    """Causes disasters, most of them in one Region, so that they meet the same files. `names` limits their kinds."""
    kinds = [kind for kind in DISASTERS if not names or kind.__name__ in names]
    unlucky = run.random.choice(REGIONS)
    for _ in range(count):
        region = unlucky if run.chance(0.7) else run.random.choice(REGIONS)
        run.work(region)
        run.take_snapshot(region, is_image=run.chance(0.4))
        if run.chance(0.5):
            run.work(region)
            run.back_up(region)
        run.work(region)
        (disaster,) = run.random.choices(kinds, [DISASTERS[kind] for kind in kinds])
        run.say(f"== {disaster.__name__} in {region}")
        disaster(run, region)
        run.check(*REGIONS)
        if run.site.self_restore and run.chance(0.4):
            needless_restores(run, region)
            run.check(region)


def delete_disks(run: Run, rounds: int) -> None:
    """Kills a node under writes and deletes its disk, again and again, with no command but the start."""
    for number in range(1, rounds + 1):
        region = run.random.choice(REGIONS)
        run.work(region)
        run.say(f"== round {number} in {region}")
        run.site.kill(region)
        run.site.delete_disk(region)
        start_and_restore(run, region)
        run.check(region)


def restart_all(run: Run) -> None:
    """Ends a run: everything must outlast a restart of every node, and every ciphertext must decrypt."""
    site = run.site
    run.say("restart every node")
    for region in REGIONS:
        if (code := site.stop(region)) != 0:
            fail(f"the node of {region} has stopped with {code}")
    site.launch(*REGIONS)
    site.await_health()
    run.traffic.ended.set()
    run.check(*REGIONS)
    run.enable_all_keys()
    run.check(*REGIONS)
    site.insist("status")
