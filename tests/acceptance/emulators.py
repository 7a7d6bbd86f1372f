"""Runs the recipes of `PAGES`, the pytest plugin, and `meridian dev` in set-ups made for other emulators.

Usage: `python -m acceptance.emulators MERIDIAN`.
"""

import os
import pty
import select
import subprocess
import sys
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from harness.alone import alone
from harness.checks import claim, equal, eventually, fail, holds, run
from harness.page import blocks
from harness.scenario import ROOT, RUN_SECONDS, Shell

PAGES = [ROOT / "docs" / name for name in ("dev.md", "pytest.md")]
DEV = "meridian dev --regions us-east-1"
FILES = {
    "short.toml": 'after = "1s"\nstep = [{at = "0s", fault = "delay", ms = 1, for = "1s"}]',
    "many.toml": 'access_key = "q"\nsecret_key = "z"\n'
    + "".join(f'[[key]]\naliases = ["alias/{number}"]\n' for number in range(30)),
    "test_plain.py": """
import sys

def test_nothing_is_imported():
    assert not {"boto3", "urllib3", "meridian_kms.cluster"} & set(sys.modules)
""",
    "test_environment.py": """
import os, unittest.mock, boto3, pytest

@pytest.fixture
def empty():
    with unittest.mock.patch.dict(os.environ, clear=True):
        yield

def test_undo(monkeypatch, meridian):
    monkeypatch.setenv("AWS_REGION", "mars-1")
    monkeypatch.undo()
    boto3.client("kms").describe_key(KeyId="alias/app")
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:9")

def test_empty(empty, meridian):
    boto3.client("kms").describe_key(KeyId="alias/app")

def test_nothing_is_left():
    assert "AWS_ENDPOINT_URL" not in os.environ
""",
    "test_leftover.py": """
import os, pytest

@pytest.fixture(scope="session", autouse=True)
def isolated(tmp_path_factory):
    os.environ["XDG_RUNTIME_DIR"] = str(tmp_path_factory.mktemp("runtime"))

def test_first(meridian):
    assert meridian.regions == ["us-east-1"]
    meridian.run("chaos", "throttle", "us-east-1")

def test_second(meridian):
    meridian.client().list_keys()
""",
    "test_outage.py": """
import boto3, botocore.config, botocore.exceptions, pytest

@pytest.mark.parametrize("options", [{}, {"real": True}])
def test_outage(meridian, options):
    kms = boto3.client("kms", config=botocore.config.Config(retries={"total_max_attempts": 1}))
    with meridian.outage("us-east-1", **options), pytest.raises(botocore.exceptions.ConnectionClosedError):
        kms.list_keys()
    kms.list_keys()
""",
    # Nothing listens at the endpoint of this developer's profile.
    "developer.ini": """[profile orders]
region = us-east-1
endpoint_url = http://127.0.0.1:9
aws_access_key_id = own
aws_secret_access_key = own
""",
    "orders.toml": 'user = [{name = "orders"}]',
}
EARLY_CONFTEST = """
import sys
assert not {"boto3", "urllib3"} & set(sys.modules)

import boto3
caller = boto3.client("sts").get_caller_identity()["Arn"]
"""
EARLY_MODULE = """
import atexit, os
import boto3

os.environ.setdefault("AWS_ENDPOINT_URL_KMS", "http://127.0.0.1:9")

class Legacy(Warning): ...

sts = boto3.client("sts")

@atexit.register
def report():
    endpoint = boto3.client("kms").meta.endpoint_url
    if endpoint == sts.meta.endpoint_url != "http://127.0.0.1:9":
        print("at exit:", endpoint)
"""
EARLY_TEST = """
import boto3, conftest

sts = boto3.client("sts")

def test_without_the_fixture():
    assert conftest.caller == sts.get_caller_identity()["Arn"] == "arn:aws:iam::111122223333:user/orders"

def test_with_the_fixture(meridian):
    assert sts.meta.endpoint_url == f"http://127.0.0.1:{meridian.port}"
    assert boto3.client("sts").get_caller_identity()["Arn"] == conftest.caller
"""


def blocks_of_pages(*languages: str) -> list[str]:
    return [text for page in PAGES for language in languages for text in blocks(page, language)]


def new_shell() -> Shell:
    of_page = blocks_of_pages("python", "toml", "bash")
    shell = Shell(BINARY, FILES | {text.split()[1]: text for text in of_page if text.startswith("# ")})
    for name in ("AWS_PROFILE", "AWS_ENDPOINT_URL_KMS", "AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN", "http_proxy"):
        del shell.environment[name]
    shell.environment |= {"PYTHONPATH": str(ROOT / "deploy/python"), "PYTEST_PLUGINS": "meridian_kms.plugin"}
    return shell


def printed(shell: Shell, script: str, code: int = 0) -> str:
    options = {"cwd": shell.directory, "env": shell.environment, "stdin": subprocess.DEVNULL}
    done = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, timeout=RUN_SECONDS, **options)
    equal(done.returncode, code, f"{script}\n{done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def shows(shell: Shell, script: str, *texts: str, code: int = 0) -> str:
    output = printed(shell, script, code)
    for text in texts:
        holds(text in output, f"{script} prints {text}:\n{output}")
    return output


def recipe(word: str) -> str:
    (block,) = [text for text in blocks_of_pages("bash") if word in text]
    return block


def answers(url: str) -> bool:
    try:
        return urllib.request.urlopen(url, timeout=5).status == 200
    except OSError:
        return False


@contextmanager
def running(shell: Shell, line: str):
    options = {"cwd": shell.directory, "env": shell.environment, "stdout": subprocess.DEVNULL}
    with subprocess.Popen(line.split(), stderr=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


@claim
def the_recipes_work_as_printed() -> None:
    shell = new_shell()
    shows(shell, recipe("test_moto.py"), "1 passed")
    shows(shell, recipe("pytest -n 2"), "2 passed")
    shows(shell, "pytest -o 'meridian_options=--regions us-east-1' test_alias.py", "2 passed")

    with running(shell, "moto_server --port 4566"):
        eventually("moto answers", lambda: answers("http://127.0.0.1:4566"))
        output = shows(
            shell,
            recipe("sh -e init.sh"),
            "make_bucket: receipts",
            '"KeyArn": "arn:aws:kms:us-east-1:111122223333:key/1234abcd',
        )
        holds("no KMS call" not in output, output)
        shows(shell, recipe("sh -e init.sh").replace("sh -e init.sh && aws", "awslocal"), "made no KMS call")


@claim
def the_plugin_changes_only_the_tests_that_use_it() -> None:
    shell = new_shell()
    shows(shell, "pytest test_plain.py", "1 passed")
    shows(shell, "pytest test_environment.py test_outage.py", "5 passed")


@claim
def no_import_of_a_project_with_a_setting_reaches_the_developers_account() -> None:
    shell = new_shell()
    (shell.directory / "conftest.py").write_text(EARLY_CONFTEST)
    (shell.directory / "test_early.py").write_text(EARLY_TEST)
    shell.environment |= {"AWS_CONFIG_FILE": "developer.ini", "AWS_PROFILE": "orders"}

    pytest = "pytest -o 'meridian_options=--regions us-east-1' test_early.py"
    for workers in (0, 1):
        output = shows(shell, f"{pytest} -o meridian_seed=orders.toml -n {workers}", "2 passed")
        holds("MERIDIAN_DEV_PORT" not in output, output)

    (shell.directory / "shop.py").write_text(EARLY_MODULE)
    (shell.directory / "conftest.py").write_text("import shop\ncaller = shop.sts.get_caller_identity()['Arn']\n")
    pytest = f"PYTHONPATH=.:$PYTHONPATH {pytest}"
    shows(shell, f"{pytest} -o meridian_seed=orders.toml", "2 passed", "at exit: http://127.0.0.1:")
    for early in ("-p shop", "-W ignore::shop.Legacy", "-p shop -o meridian_options="):
        shows(shell, f"{pytest} {early}", "a client of sts was created before this plugin", code=4)

    output = shows(shell, f"{pytest} -o meridian_seed=missing.toml", "missing.toml", "meridian dev` exited", code=4)
    holds("conftest" not in output, output)
    equal(list(shell.directory.glob("meridian-dev-*")), [])


@claim
def a_cluster_around_pytest_takes_no_seed_away_in_silence() -> None:
    shell = new_shell()
    with running(shell, DEV):
        eventually("the cluster is ready", lambda: answers("http://127.0.0.1:8700/readyz"))
        shows(shell, 'eval "$(meridian dev env)"; pytest -p no:cacheprovider examples/with_pytest', "4 passed")

    around = f"{DEV} --seed testing.toml -- pytest"
    shows(shell, f"{around} -o meridian_seed=keys.toml test_frozen.py", "1 passed", "meridian_seed is ignored")
    output = shows(shell, f"{around} -o meridian_seed=testing.toml -n 2 test_outage.py", "workers share", code=1)
    holds("is ignored" not in output, output)

    shows(shell, f"{around} test_leftover.py", "2 passed")
    both = "-o meridian_seed=keys.toml -o 'meridian_options=--regions us-east-1 --seed testing.toml'"
    shows(shell, f"pytest {both} test_frozen.py", "1 passed", "meridian_seed is ignored")


@claim
def a_kept_cluster_takes_a_changed_seed_and_its_former_one() -> None:
    shell = new_shell()

    def start(access_key: str, aliases: list[str], more: str = "", code: int = 0) -> str:
        seed = f"access_key = '{access_key}'\nsecret_key = 'x'\n[[key]]\naliases = {aliases}\n{more}"
        (shell.directory / "seed.toml").write_text(seed)
        command = f"env AWS_ACCESS_KEY_ID={access_key} aws kms list-keys --query 'length(Keys)'"
        return printed(shell, f"{DEV} --data-dir kept --seed seed.toml -- {command}", code)

    start("first", ["alias/orders"])
    equal(start("first", ["alias/billing", "alias/orders"]), "1\n")
    start(
        "second", ["alias/orders"], "tags = {'aws:reserved' = 'x'}\nid = '1234abcd-12ab-34cd-56ef-1234567890ab'", code=1
    )
    equal(start("first", ["alias/billing", "alias/orders"]), "1\n")


@claim
def the_first_call_finds_the_whole_seed_and_quotas_begin_after_it() -> None:
    shell = new_shell()
    (shell.directory / "volume/lost+found").mkdir(parents=True)
    program = """
import boto3, botocore.config, botocore.exceptions
once = botocore.config.Config(retries={"total_max_attempts": 1})
kms = boto3.Session("q", "z", "made-up", "us-east-1").client("kms", endpoint_url="http://127.0.0.1:4599", config=once)
while True:
    try:
        print(kms.describe_key(KeyId="alias/29")["KeyMetadata"]["KeyState"])
        break
    except botocore.exceptions.EndpointConnectionError:
        pass
"""
    (shell.directory / "early.py").write_text(program)
    with running(shell, f"{DEV} --port 4599 --seed many.toml --aws-request-rates --data-dir volume"):
        shows(shell, "python early.py", "Enabled")
        eventually("the cluster is ready", lambda: answers("http://127.0.0.1:4599/readyz"))
        shows(shell, "meridian health", "ready")
        audit = "meridian audit search --port 4599 --output json"
        holds("Throttling" not in shows(shell, audit, "CreateAlias"), "a quota has throttled the seed")

        (shell.directory / "flood.py").write_text(program + "for _ in range(500): kms.create_key()")
        shows(shell, "python flood.py", "ThrottlingException", code=1)


@claim
def a_new_cluster_logs_no_misleading_warning() -> None:
    command = "meridian dev --data-dir kept -- sh -c 'cat kept/*/node.log'"
    output = shows(new_shell(), command, "bootstrapped the cluster")
    holds("waits for the members" not in output, output)

    # On a busy machine, a peer that has answered can miss a later probe.
    for region in ("us-east-1", "eu-west-1", "ap-southeast-1"):
        of_peers = [line for line in output.splitlines() if f" {region} kms_control::node::probes: peer" in line]
        holds(of_peers and "unreachable" not in of_peers[0], output)


@claim
def each_hint_names_its_cause() -> None:
    shell = new_shell()
    frozen = "import boto3, freezegun; freezegun.freeze_time('2022-03-09').start(); boto3.client('kms').list_keys()"
    (shell.directory / "calls.sh").write_text(f"""
        AWS_SECRET_ACCESS_KEY=wrong aws kms list-keys
        AWS_ACCESS_KEY_ID=ASIAOTHER AWS_SESSION_TOKEN=other aws kms list-keys
        aws sts get-caller-identity --region us-west-2
        python -c "{frozen}"
    """)
    causes = ("has the secret key", "has not issued", "--regions us-east-1,us-west-2", "freezes the clock")
    shows(shell, f"{DEV} -- sh calls.sh", *causes, code=1)


@claim
def only_the_cluster_gets_more_open_files() -> None:
    # The cluster lowers its own limit while it starts the program, which may run before that has ended.
    raised = 'for _ in $(seq 50); do grep -q "open files  *999" /proc/$PPID/limits && break; sleep 0.1; done'
    limits = f"sh -c 'echo own $(ulimit -Sn); {raised}; grep \"open files\" /proc/$PPID/limits'"
    for start, code in ((DEV, 0), ("meridian chaos run short.toml --regions us-east-1", 1)):
        output = shows(new_shell(), f"ulimit -Sn 256; ulimit -Hn 999; {start} -- {limits}", "own 256", code=code)
        holds("Max open files 999 999" in " ".join(output.split()), output)


@claim
def a_start_removes_the_directory_of_a_killed_cluster() -> None:
    shell = new_shell()
    with running(shell, DEV) as killed:
        eventually("the cluster is ready", lambda: answers("http://127.0.0.1:8700/readyz"))
        printed(shell, f"{DEV} -- true")
        equal(len(list(shell.directory.glob("meridian-dev-*"))), 1, "the running cluster's directory")
        killed.kill()
    printed(shell, f"{DEV} -- true")
    equal(list(shell.directory.glob("meridian-dev-*")), [])


def at_terminal(script: str, typed: bytes) -> str:
    """Runs a scenario from a shell at a terminal, and types at its prompt. Returns what the terminal shows."""
    shell = new_shell()
    child, terminal = pty.fork()
    if not child:
        os.chdir(shell.directory)
        scenario = f"meridian chaos run short.toml --regions us-east-1 --repeat -- sh -c '{script}'"
        os.execve("/bin/sh", ["sh", "-c", f"trap : INT; {scenario}; read x; echo shell $x"], shell.environment)

    shown = ""
    for awaited, keys in (("PIN?", typed), ("verdict", b"again\n"), ("shell again", b"")):
        while awaited not in shown.replace("Not proven", "verdict"):
            if not select.select([terminal], [], [], RUN_SECONDS)[0]:
                fail(f"the terminal shows no {awaited}: {shown}")
            shown += os.read(terminal, 4096).decode()
        if keys:
            eventually("the job has its terminal back", lambda: os.tcgetpgrp(terminal) == child)
            os.write(terminal, keys)
    os.waitpid(child, 0)
    os.close(terminal)
    return shown


@claim
def a_scenarios_program_can_prompt_and_the_terminal_returns() -> None:
    once = "test -e asked && exit; touch asked; stty -echo; printf PIN?; read pin; stty echo; echo length ${#pin}"
    holds("length 4" in at_terminal(once, b"1234\n"), "the program has read its answer")
    holds("interrupted" in at_terminal(f'trap "exit 1" INT; {once}', b"\x03"), "Ctrl-C ends the scenario")


if __name__ == "__main__":
    alone("acceptance.emulators")
    BINARY = Path(sys.argv[1]).absolute()
    sys.exit(run(f"set-ups for emulators, {BINARY}"))
