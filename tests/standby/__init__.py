"""Tests of examples/standby.md and of the audit mirror with real tools. They need root."""
