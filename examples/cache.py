"""A web service that signs orders with a cached data key. With --flawed the key expires sooner than an outage ends.

Both forms know only one Region, so neither survives `cold-start`.
"""

import hmac
import sys
import time

from regions import Regions
from web import serve

LIFETIME_SECONDS = 3 if "--flawed" in sys.argv else 300


class DataKey:
    """A data key that is replaced when it has expired."""

    def __init__(self) -> None:
        self.kms = Regions(fails_over=False)
        self.plaintext = b""
        self.expires_at = 0.0

    def sign_order(self) -> bytes:
        if time.monotonic() >= self.expires_at:
            self.plaintext = self.kms.call("generate_data_key", KeyId="alias/app", KeySpec="AES_256")["Plaintext"]
            self.expires_at = time.monotonic() + LIFETIME_SECONDS
        return hmac.digest(self.plaintext, b"order", "sha256")


serve(DataKey().sign_order)
