"""Calls KMS in the first Region that answers. `meridian dev` and `meridian chaos run` set the variables."""

import os
import time
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

ERRORS = (BotoCoreError, ClientError)
# The SDK's own retries would stay in a failed Region.
ONE_ATTEMPT = Config(connect_timeout=1, read_timeout=1, retries={"total_max_attempts": 1})
AVOID_SECONDS = 30


def is_refusal(error: Exception) -> bool:
    """Returns whether a Region has decided against a call. Another Region must not overrule that."""
    if not isinstance(error, ClientError):
        return False
    is_throttled = error.response["Error"]["Code"] == "ThrottlingException"
    return bool(error.response["ResponseMetadata"]["HTTPStatusCode"] < 500) and not is_throttled


class Regions:
    """Clients of all Regions with the default one first, or only of that one."""

    def __init__(self, fails_over: bool = True) -> None:
        home = os.environ.get("AWS_REGION")
        names = sorted(os.environ["MERIDIAN_REGIONS"].split(","), key=lambda name: name != home)
        self.clients = {}
        for name in names if fails_over else names[:1]:
            endpoint = os.environ["MERIDIAN_ENDPOINT_" + name.upper().replace("-", "_")]
            self.clients[name] = boto3.client("kms", name, endpoint_url=endpoint, config=ONE_ATTEMPT)
        self.avoid_until = dict.fromkeys(self.clients, 0.0)

    def call(self, operation: str, **arguments: object) -> Any:
        """Returns the first answer. Regions that have failed recently are asked last."""
        now = time.monotonic()
        *preferred, last = sorted(self.clients, key=lambda name: self.avoid_until[name] > now)

        for name in preferred:
            try:
                return getattr(self.clients[name], operation)(**arguments)
            except ERRORS as error:
                if is_refusal(error):
                    raise
                self.avoid_until[name] = now + AVOID_SECONDS
        return getattr(self.clients[last], operation)(**arguments)
