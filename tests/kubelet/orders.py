"""The program in the application's pod. It uses its key until it is stopped, and prints one line for each round.

It knows only the manifest's variables and the key's alias. The SDK does not retry, so every failed call shows.
"""

import os
import random
import signal
import sys
import time

import boto3
from botocore.config import Config

KEY = "alias/orders"
PAUSE_SECONDS = 0.25


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    kms = boto3.client("kms", config=Config(retries={"total_max_attempts": 1}))
    secrets: list[tuple[bytes, bytes]] = []

    while True:
        try:
            plaintext = os.urandom(16)
            secrets.append((plaintext, kms.encrypt(KeyId=KEY, Plaintext=plaintext)["CiphertextBlob"]))
            for expected, ciphertext in [secrets[-1], random.choice(secrets)]:
                if kms.decrypt(CiphertextBlob=ciphertext)["Plaintext"] != expected:
                    raise ValueError("the plaintext differs")
            print("ok")
        except Exception as error:
            print(time.strftime("%T"), repr(error))
        time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    main()
