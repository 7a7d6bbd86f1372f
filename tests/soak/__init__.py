"""Half an hour of mixed traffic on small volumes, with a mirror and a failover."""
