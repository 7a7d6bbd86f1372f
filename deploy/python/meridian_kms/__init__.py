"""A Meridian development cluster for tests. With pytest, use the fixture `meridian`."""

from .cluster import Cluster, MeridianError

__all__ = ["Cluster", "MeridianError"]
