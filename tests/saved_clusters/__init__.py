"""Saves the clusters in `vectors/clusters` with a released binary."""
