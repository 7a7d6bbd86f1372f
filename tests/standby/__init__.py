"""Tests of docs/standby.md and of the audit mirror with real tools. They need root."""
