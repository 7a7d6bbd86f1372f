"""The program under test. It seals orders, and opens them in the first Region that answers."""

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError, HTTPClientError
from botocore.exceptions import ConnectionError as NoConnection

REGIONS = ["us-east-1", "eu-west-1"]
QUICK = Config(connect_timeout=1, read_timeout=2, retries={"total_max_attempts": 1})


def seal(order: bytes) -> bytes:
    sealed: bytes = boto3.client("kms").encrypt(KeyId="alias/orders", Plaintext=order)["CiphertextBlob"]
    return sealed


def open_order(sealed: bytes) -> bytes:
    for region in REGIONS:
        try:
            order: bytes = boto3.client("kms", region, config=QUICK).decrypt(CiphertextBlob=sealed)["Plaintext"]
            return order
        except (NoConnection, HTTPClientError):
            # A dead Region sends no answer at all.
            continue
        except ClientError as error:
            # A refusal is final: another Region must not undo it.
            if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                raise
    raise ConnectionError("no Region answers")
