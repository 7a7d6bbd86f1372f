"""Checks that are counted. A script ends at the first failed one.

A script marks its check functions with `@claim` and ends with `sys.exit(run(TITLE))`. A check function has no
arguments, and its name states the expected behaviour.
"""

import os
import threading
import time
import traceback
from contextlib import contextmanager
from pathlib import Path

from botocore.exceptions import ClientError

_claims = []
_passed = 0
_lock = threading.Lock()
_SCRIPTS = str(Path(__file__).parent.parent)

# Longest wait of `eventually`: far more than anything takes on a machine that is busy with other tests.
DEADLINE_SECONDS = 60
# Pause between two checks.
PAUSE_SECONDS = 0.03


class Difference(AssertionError):
    """The result differs from the expected one."""


def claim(function):
    """Adds the function to those that `run` calls, in the order of the file."""
    _claims.append(function)
    return function


@contextmanager
def about(subject):
    """Names the subject of the checks inside, for error messages."""
    try:
        yield
    except Exception as error:
        error.add_note(f"about {subject}")
        raise


def fail(message):
    """Ends the script with this message."""
    raise Difference(message)


def skip(reason: str) -> None:
    """Reports a check that cannot run on this machine. Fails if `MERIDIAN_NO_SKIPS` is set, as under `.ci/run`."""
    if "MERIDIAN_NO_SKIPS" in os.environ:
        fail(f"SKIPPED: {reason} (MERIDIAN_NO_SKIPS makes this a failure)")
    print(f"SKIPPED: {reason}", flush=True)


def passed():
    """Counts a successful check."""
    global _passed
    with _lock:
        _passed += 1


def holds(condition, message):
    """Checks that the condition is true."""
    if not condition:
        fail(message)
    passed()


def equal(found, expected, what=""):
    """Checks that both values are equal."""
    if found != expected:
        fail(f"{what}\n  expected {expected!r}\n  came     {found!r}")
    passed()


def refused(code, message, call, **arguments):
    """Checks that the call is refused with status 400, this code and, unless `message` is None, this text.

    An empty text means an error without a message. Returns the error.
    """
    try:
        answer = call(**arguments)
    except ClientError as error:
        found = error.response["Error"]
        wanted = (400, code, found.get("Message", "") if message is None else message)
        came = (error.response["ResponseMetadata"]["HTTPStatusCode"], found["Code"], found.get("Message", ""))
        equal(came, wanted, getattr(call, "__name__", ""))
        return error.response
    answer.pop("ResponseMetadata", None)
    return fail(f"{call.__name__}\n  expected {code}: {message}\n  came     {answer!r}")


def eventually(what, condition, seconds=DEADLINE_SECONDS):
    """Polls until the condition returns a true value, and returns that. Errors of the service count as false."""
    end = time.monotonic() + seconds
    last = None
    while time.monotonic() < end:
        try:
            last = condition()
        except ClientError as error:
            last = error
        else:
            if last:
                passed()
                return last
        time.sleep(PAUSE_SECONDS)
    return fail(f"not within {seconds} s: {what}; last seen: {last!r}")


def run(title):
    """Runs the checks, prints the results, and returns the exit code."""
    print(title)
    for function in _claims:
        name = function.__name__.replace("_", " ")
        before, started = _passed, time.monotonic()
        try:
            function()
        except Exception as error:
            what = str(error) if isinstance(error, Difference) else repr(error)
            print(f"FAILED  {name}", *getattr(error, "__notes__", ()), what, _where(error), sep="\n")
            return 1
        print(f"ok      {name} ({_passed - before} checks, {time.monotonic() - started:.1f} s)", flush=True)
    print(f"{_passed} checks passed")
    return 0


def _where(error):
    """Returns the lines of the scripts that led to the error, without those of this file and of libraries."""
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if frame.filename.startswith(_SCRIPTS) and frame.filename != __file__]
    return "".join(traceback.format_list(own or frames))
