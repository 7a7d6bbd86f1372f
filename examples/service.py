"""A web service that encrypts an order for each request. With --flawed it knows only one Region."""

import os
import sys

from regions import Regions
from web import serve

kms = Regions(fails_over="--flawed" not in sys.argv)


def store_order() -> None:
    kms.call("encrypt", KeyId="alias/app", Plaintext=os.urandom(16))


serve(store_order)
