"""The image, as docs/install.md#run-the-container-image runs it with `docker run`."""

import json
import re
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.checks import claim, equal, eventually, holds, run

from .sources import CLONE, IMAGE, PREBUILT
from .tools import PREFIX, attempt, call

HARDENED = ["--read-only", "--cap-drop=ALL"]


@contextmanager
def node(*options: str) -> Iterator[str]:
    """Runs a cluster of one Region until it is healthy, and yields its container."""
    with tempfile.TemporaryDirectory() as work:
        meridian = ["docker", "run", "--rm", "--network=none", "--user=0", f"--volume={work}:/work", "-w=/work", IMAGE]
        cluster = ["--out=prod", "--cluster-id=prod", "--account=111122223333", "--region=us-east-1=127.0.0.1"]
        call(*meridian, "init", "--containers", *cluster)
        call("chown", "-R", "65532:65532", f"{work}/prod/us-east-1")
        volumes = [f"-v={work}/prod/us-east-1:/etc/meridian:ro", "-v=/var/lib/meridian", "-v=/var/backups/meridian"]
        name = f"{PREFIX}-image"
        container = call("docker", "run", "-d", "--name", name, "--network=none", *HARDENED, *volumes, *options, IMAGE)
        try:
            eventually("the container is healthy", lambda: state(container)["Health"]["Status"] == "healthy")
            yield container
        finally:
            call("docker", "rm", "--force", "--volumes", container)


def state(container: str) -> dict:
    return json.loads(call("docker", "inspect", "--format={{json .State}}", container))


def process(container: str, field: str) -> set[str]:
    """Returns a field of the status of the node's threads."""
    files = Path(f"/proc/{state(container)['Pid']}/task").glob("*/status")
    return {re.search(rf"^{field}:\s+(\w+)", file.read_text(), re.MULTILINE)[1] for file in files}


@claim
def the_image_has_the_program_and_no_shell() -> None:
    version = call("docker", "run", "--rm", "--network=none", *HARDENED, IMAGE, "--version")
    size = int(call("docker", "image", "inspect", "--format={{.Size}}", IMAGE))
    print(f"        {version}, {size / 1e6:.1f} MB")
    holds(size - Path(sys.argv[1]).stat().st_size < 6e6, "the image has little besides the program and tar")
    holds(attempt("docker", "run", "--rm", "--entrypoint=sh", IMAGE, "-c", "true").returncode != 0, "it has no shell")
    for program in ["tar", "sleep"]:
        call("docker", "run", "--rm", "--network=none", *HARDENED, f"--entrypoint={program}", IMAGE, "--version")
    licences = [f"/usr/share/common-licenses/{name}" for name in ["GPL-2", "GPL-3", "LGPL-2.1"]]
    call("docker", "run", "--rm", "--network=none", *HARDENED, "--entrypoint=tar", IMAGE, "-cf/dev/null", *licences)
    if PREBUILT:
        print("        commit and function names NOT checked: the program is prebuilt")
        return
    commit = call("git", "rev-parse", "HEAD", cwd=CLONE)[:12]
    holds(version.endswith(f" ({commit})"), f"the version names {commit}")
    holds("kms_node::node::" in call("nm", "--demangle", sys.argv[1]), "the program has its function names")


@claim
def a_node_runs_without_privileges_and_stops_cleanly() -> None:
    with node("--ulimit=memlock=8388608", "--security-opt=no-new-privileges") as container:
        equal([process(container, field) for field in ["Uid", "CapPrm", "VmLck"]], [{"65532"}, {"0" * 16}, {"0"}])
        call("docker", "stop", "--time=30", container)
        equal(state(container)["ExitCode"], 0)
        log = [json.loads(line) for line in attempt("docker", "logs", container).stderr.splitlines()]
        equal([line for line in log if line["level"] == "ERROR"], [])


@claim
def the_capability_alone_locks_memory() -> None:
    with node("--ulimit=memlock=65536", "--cap-add=IPC_LOCK") as container:
        equal(process(container, "CapEff"), {f"{1 << 14:016x}"}, "every thread has CAP_IPC_LOCK and no other")
        holds(int(process(container, "VmLck").pop()) > 64, "more memory is locked than the limit allows")


if __name__ == "__main__":
    sys.exit(run(f"the image, {IMAGE}"))
