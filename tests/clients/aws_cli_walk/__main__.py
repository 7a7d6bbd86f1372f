"""`python -m clients.aws_cli_walk ENDPOINT`: runs all checks; the exit code is 1 if one fails."""

import sys

from harness.checks import run

from . import asymmetric, keys, multi_region, properties, sharing, symmetric
from .cli import ENDPOINT, installed

sys.exit(run(f"{installed('--version')}, {ENDPOINT}"))
