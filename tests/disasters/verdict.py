"""The judge of false health: whenever `meridian status` ends with 0, everything that clients were told must hold."""

import time

from .ledger import Gap
from .run import Run, report
from .site import REGIONS

# The time within which the cluster knows of a change.
KNOWN_SECONDS = 2
# How long the operator watches `status` before following a runbook.
WATCH_SECONDS = 4


def is_healthy(run: Run) -> bool:
    return run.site.command("status").code == 0


def judge_status(run: Run, seconds: float = WATCH_SECONDS) -> None:
    """Fails if `status` ends with 0 while a Region refuses requests, or lacks a change that the cluster knows of."""
    site = run.site
    run.say("judge the exit code of status")
    unknown = [Gap(region, at - KNOWN_SECONDS, at) for region, at in site.kills]
    with run.traffic.paused(), run.ledger.excusing(unknown):
        if not site.reaches(lambda: is_healthy(run), seconds):
            run.say("status does not end with 0")
            return
        if any(run.compare(region)[1] for region in REGIONS):
            # The last changes of other Regions may still be on their way.
            time.sleep(KNOWN_SECONDS)
            differences = [line for region in REGIONS for line in run.compare(region)[1]]
            if is_healthy(run):
                report(differences, "`meridian status` ends with 0 despite ")


def await_verdict(run: Run) -> None:
    """Fails unless `status` comes to end with 0 without an operator. Call it when nothing is missing."""
    run.site.until("status ends with 0, because nothing is missing", lambda: is_healthy(run))


def kill_once_known(run: Run, region: str) -> None:
    """Kills a node after the cluster has had time to learn of its last change."""
    with run.traffic.keys[region].busy:
        time.sleep(KNOWN_SECONDS)
        run.say(f"{region}: kill")
        run.site.kill(region)
