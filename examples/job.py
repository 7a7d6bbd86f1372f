"""A job that encrypts five records, and ends. With --flawed it skips a record after an error, and exits with code 1."""

import sys
from functools import partial

from regions import Regions
from tally import Tally

kms = Regions(fails_over="--flawed" not in sys.argv)
tally = Tally()

for number in range(5):
    tally.attempt(partial(kms.call, "encrypt", KeyId="alias/app", Plaintext=f"record {number}"))

sys.exit(1 if tally.lost else 0)
