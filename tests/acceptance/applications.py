"""Runs the recipes of `docs/applications.md` against a cluster from `meridian init`.

Usage: `python -m acceptance.applications MERIDIAN`.

The first claim replaces only the host names, and prints the times, which depend on the machine's load. The others
assert which Regions are asked. They raise the timeouts, so that a busy machine does not look like a failed Region.
"""

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

from harness.alone import alone
from harness.checks import about, claim, equal, fail, holds, passed, refused, run
from harness.cluster import COMMAND_SECONDS
from harness.installed import Installed
from harness.page import blocks
from harness.regions import AP, EU, US, create, replicate

PAGE = Path(__file__).resolve().parents[2] / "docs" / "applications.md"
HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
NAMES = {US: "kms-use1.example.net", EU: "kms-euw1.example.net", AP: "kms-apse1.example.net"}
RECIPES = {"boto3": ("encrypt", "decrypt"), "Encryption SDK": ("encrypt_message", "decrypt_message")}
PLAIN = b"attack at dawn"
PATIENT_SECONDS = 4


def application(hosts: dict[str, str] = HOSTS, *, patient: bool = True) -> SimpleNamespace:
    """Starts the page's program. Its list `asked` has the Region of every request that it sends."""
    code = "\n".join(blocks(PAGE, "python"))
    for region, host in hosts.items():
        code = code.replace(NAMES[region], host)
    if patient:
        code = re.sub(r"(?<=_timeout=)\d+", str(PATIENT_SECONDS), code)
    names = {"asked": []}
    exec(code, names)
    for region, client in names["kms"].items():
        client.meta.events.register("before-send", lambda region=region, **_: names["asked"].append(region))
    return SimpleNamespace(**names)


def functions(program: SimpleNamespace, recipe: str) -> list[Callable[[str, bytes], bytes]]:
    return [getattr(program, name) for name in RECIPES[recipe]]


@contextmanager
def frozen(*regions: str) -> Iterator[None]:
    for region in regions:
        cluster.nodes[region].send_signal(signal.SIGSTOP)
        os.waitpid(cluster.nodes[region].pid, os.WUNTRACED)
    try:
        yield
    finally:
        for region in regions:
            cluster.nodes[region].send_signal(signal.SIGCONT)


def create_user() -> None:
    """Runs the operator's commands of the page, and gives this process the variables of the page's table."""
    (commands,) = [block for block in blocks(PAGE, "sh") if "identity user create" in block]
    (cluster.directory.parent / "prod").symlink_to(cluster.directory)
    script = f'meridian() {{ "{Path(cluster.binary).absolute()}" "$@"; }}\n{commands}'
    printed = subprocess.check_output(
        ["bash", "-ec", script], cwd=cluster.work.name, timeout=COMMAND_SECONDS, text=True
    )
    os.environ["AWS_ACCESS_KEY_ID"] = re.search(r"\bAKIA\w{16}\b", printed)[0]
    os.environ["AWS_SECRET_ACCESS_KEY"] = re.search(r"(?<!\S)[\w+/]{40}(?!\S)", printed)[0]
    os.environ["AWS_CA_BUNDLE"] = str(cluster.authority)
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    os.environ.pop("AWS_SESSION_TOKEN", None)


@claim
def each_recipe_works_as_printed_while_a_region_is_frozen() -> None:
    for recipe in RECIPES:
        # The writer has an open connection to the frozen Region, and the reader has none.
        encrypt = functions(application(patient=False), recipe)[0]
        decrypt = functions(application(patient=False), recipe)[1]
        encrypt(key_id, PLAIN)
        with about(recipe), frozen(US):
            started = time.monotonic()
            sealed = encrypt(key_id, PLAIN)
            between = time.monotonic()
            equal(decrypt(key_id, sealed), PLAIN)
            ended = time.monotonic()
        print(f"   {recipe}: encrypts after {between - started:.2f} s, decrypts after {ended - between:.2f} s")


@claim
def each_recipe_asks_a_frozen_region_once_and_again_after_the_pause() -> None:
    for recipe in RECIPES:
        writer, reader = application(), application()
        encrypt, decrypt = functions(writer, recipe)[0], functions(reader, recipe)[1]
        before = encrypt(key_id, PLAIN)
        with about(recipe), frozen(US):
            during = encrypt(key_id, PLAIN)
            equal([decrypt(key_id, before), decrypt(key_id, during)], [PLAIN, PLAIN])
            equal([writer.asked, reader.asked], [[US, US, EU], [US, EU, EU]], "the Regions that were asked")
        reader.avoid_until[US] -= reader.AVOID_SECONDS
        reader.asked.clear()
        equal(decrypt(key_id, during), PLAIN)
        equal(reader.asked, [US], "the Region that is asked after the pause")


@claim
def the_caller_gets_the_error_if_every_region_is_frozen() -> None:
    program = application(patient=False)
    with frozen(*HOSTS):
        try:
            program.encrypt(key_id, PLAIN)
        except program.HTTPClientError:
            passed()
        else:
            fail("a frozen Region answered")
    equal(program.asked, [US, EU, AP])


@claim
def a_refusal_is_not_tried_in_another_region() -> None:
    program = application()
    administrator[US].disable_key(KeyId=key_id)
    refused("DisabledException", None, program.encrypt, key_id=key_id, plaintext=PLAIN)
    try:
        program.encrypt_message(key_id, PLAIN)
    except Exception as error:
        holds("disabled" in str(error), f"the error names the cause: {error!r}")
    else:
        fail("a disabled key encrypted")
    equal(program.asked, [US, US])


@claim
def each_recipe_leaves_a_dead_region_and_one_that_answers_with_a_server_error() -> None:
    cluster.stop(US, signal.SIGKILL)
    # The endpoint of ap-southeast-1 cannot forward to the dead Region, and answers ServiceUnavailableException.
    for hosts in (HOSTS, {**HOSTS, US: HOSTS[AP]}):
        for recipe in RECIPES:
            with about(f"{recipe}, {hosts}"):
                writer, reader = application(hosts), application(hosts)
                sealed = functions(writer, recipe)[0](key_id, PLAIN)
                equal(functions(reader, recipe)[1](key_id, sealed), PLAIN)
                equal([writer.asked, reader.asked], [[US, EU], [US, EU]])


if __name__ == "__main__":
    alone("acceptance.applications")
    with Installed(sys.argv[1], HOSTS) as cluster:
        cluster.configure(AP, 'api.forward = "all"')
        cluster.start(*HOSTS)
        create_user()
        administrator = {region: cluster.kms(region) for region in HOSTS}
        # The replicas follow the user in the control log, so every Region knows the user when they are enabled.
        key_id = create(administrator[US], MultiRegion=True)
        for region in (EU, AP):
            replicate(administrator[US], administrator[region], key_id)
        sys.exit(run(f"failover of applications, {sys.argv[1]}"))
