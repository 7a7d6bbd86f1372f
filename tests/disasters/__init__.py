"""Random disasters on a cluster from `meridian init`, judged by what its clients were told."""
