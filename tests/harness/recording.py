"""Records every answer that a client receives: operation, status and raw body, one JSON object per line.

The conformance tests check them against the API model. Recording is on if the environment variable
`MERIDIAN_RECORDINGS` has a directory. Each script writes its own file there.
"""

import json
import os
import threading
import uuid
from pathlib import Path

_lock = threading.Lock()
_file = None
_suite = None


def suite(name):
    """Sets the script's name in its recordings. Call it once, before recording or forking."""
    global _suite, _file
    _suite = name
    directory = os.environ.get("MERIDIAN_RECORDINGS")
    if directory is not None:
        Path(directory).mkdir(parents=True, exist_ok=True)
        # Stays open until the script ends. Scripts in namespaces of their own all have the same process ID.
        _file = open(Path(directory) / f"python-{uuid.uuid4()}.jsonl", "a", encoding="utf-8")  # noqa: SIM115


def attach(kms):
    """Records all later answers to this client."""
    if _file is not None:
        kms.meta.events.register("response-received.kms", _received, unique_id="recording")


def attach_session(session):
    """Records the answers to all clients that a botocore session creates from now on."""
    if _file is not None:
        session.register("response-received.kms", _received, unique_id="recording")


def record(operation, status, body):
    """Records one answer, with its raw body."""
    if _file is None:
        return
    line = {"suite": _suite, "operation": operation, "status": status, "body": body.decode()}
    with _lock:
        _file.write(json.dumps(line) + "\n")
        _file.flush()


def _received(response_dict, event_name, **_):
    # A broken connection has no answer.
    if response_dict is not None:
        record(event_name.rsplit(".", 1)[1], response_dict["status_code"], response_dict["body"])
