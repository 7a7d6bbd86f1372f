"""Builds what Meridian ships, and uses it as the documentation says. `.ci/run packages` runs it."""
