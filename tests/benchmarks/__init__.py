"""Measurements of a release build. `docs/performance.md` has the results."""
