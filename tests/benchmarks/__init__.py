"""Measurements of a release build. `docs/sizing.md#measurements` has the results."""
