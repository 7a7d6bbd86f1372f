"""What the parts have in common: the cluster of the pages, a shell for their sections, and servers."""

import os
import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.checks import holds
from harness.cluster import die_with_parent
from harness.installed import Installed
from harness.page import follow, sections
from harness.regions import AP, EU, US

HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
# Far more than a section or the start of a server needs, also on a busy machine.
PATIENCE_SECONDS = 600
LOG_TAIL_CHARACTERS = 2000


@contextmanager
def production(binary: Path) -> Iterator[Installed]:
    """Runs three Regions from `meridian init`, with their files in `prod` as in docs/install.md.

    A failure gets the end of each log in the working directory.
    """
    with Installed(str(binary), HOSTS, cluster_id="prod") as cluster:
        Path("prod").symlink_to(cluster.directory)
        cluster.start(*HOSTS)
        try:
            yield cluster
        except Exception as error:
            for log in [*Path().glob("*.log"), *Path().glob("page.out")]:
                error.add_note(f"---- {log}\n{log.read_text(errors='replace')[-LOG_TAIL_CHARACTERS:]}")
            raise


class Page:
    """Runs the sections of a page in the working directory, each in a new shell."""

    def __init__(self, path: Path, run_elsewhere: Collection[str] = ()) -> None:
        """`run_elsewhere` names the sections that another suite runs, which `check_complete` does not demand."""
        self.path = path
        self.unused = set(sections(path, without=run_elsewhere))

    def follow(self, section: str) -> None:
        print(f"   {section}", flush=True)
        follow(self.path, Path.cwd(), os.environ, PATIENCE_SECONDS, section, talkative=True)
        self.unused.discard(section)

    def check_complete(self) -> None:
        holds(not self.unused, f"these sections of {self.path.name} were not run: {self.unused}")


@contextmanager
def server(*command: object, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program in the background."""
    log = Path(f"{Path(str(command[0])).name}.log")
    with open(log, "w") as output:
        words, environment = [str(word) for word in command], os.environ | variables
        process = subprocess.Popen(words, env=environment, stdout=output, stderr=output, preexec_fn=die_with_parent)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
