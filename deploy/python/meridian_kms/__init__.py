"""A Meridian development cluster for tests. With pytest, use the fixture `meridian`."""

from typing import TYPE_CHECKING

__all__ = ["Cluster", "MeridianError"]

if TYPE_CHECKING:
    from .cluster import Cluster, MeridianError
else:
    # pytest imports this package in every suite, before a conftest.py can apply patches such as gevent's.
    def __getattr__(name: str) -> object:
        if name not in (*__all__, "cluster"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

        from importlib import import_module

        cluster = import_module(".cluster", __name__)
        return cluster if name == "cluster" else getattr(cluster, name)
