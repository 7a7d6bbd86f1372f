"""Shared code of the Python suites: checks, clients of the Regions, recordings, clusters."""
