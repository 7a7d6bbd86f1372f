"""`python -m clients.every_operation ENDPOINT`: checks every operation in every key state, and the common errors.

The exit code is 1 if an answer differs from the tables.
"""

import sys

from harness.checks import run

from . import refusals, states
from .table import STATES, TABLE
from .world import ENDPOINT

sys.exit(run(f"{len(TABLE)} operations × {len(STATES)} states, {ENDPOINT}"))
