"""Samples the memory and the disk of the nodes and the mirror, and judges whether they level off."""

import re
import shutil
import statistics
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

MIB = 1 << 20
INTERVAL_SECONDS = 0.5
# The run is judged in this many periods. The last two follow the failover.
PERIODS = 6
# With a million requests in a period, this finds a leak of 17 bytes for each.
MEMORY_GROWTH_MAX = 16 * MIB
MEMORY_GROWTH_SHARE_MAX = 0.1
# Two plain segments of the log, as a share of the volume.
DISK_GROWTH_SHARE_MAX = 1 / 16


@dataclass(frozen=True)
class Sample:
    at: float
    # None while the process does not run.
    memory: int | None
    disk: int


class Gauges:
    """Samples in the background. `pid_of` returns the process that writes to a volume, if it runs."""

    def __init__(self, volumes: dict[str, Path], pid_of: Callable[[str], int | None]) -> None:
        self.volumes = volumes
        self.pid_of = pid_of
        self.sizes = {name: shutil.disk_usage(volume).total for name, volume in volumes.items()}
        self.samples: dict[str, list[Sample]] = {name: [] for name in volumes}
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._sample, daemon=True)
        self.thread.start()

    def _sample(self) -> None:
        while not self.stopping.wait(INTERVAL_SECONDS):
            for name, volume in self.volumes.items():
                sample = Sample(time.monotonic(), resident_bytes(self.pid_of(name)), shutil.disk_usage(volume).used)
                self.samples[name].append(sample)

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()

    def latest(self, name: str) -> str:
        sample = self.samples[name][-1]
        return f"{name} {(sample.memory or 0) // MIB}/{sample.disk // MIB}"

    def _periods(self, name: str) -> list[list[Sample]]:
        samples = self.samples[name]
        return [samples[len(samples) * it // PERIODS : len(samples) * (it + 1) // PERIODS] for it in range(PERIODS)]

    def _memory(self, name: str) -> list[int]:
        """Returns the median of each period."""
        running = [[sample.memory for sample in period if sample.memory] for period in self._periods(name)]
        return [statistics.median_high(values or [0]) for values in running]

    def _disk(self, name: str) -> list[int]:
        """Returns the peak of each period."""
        return [max((sample.disk for sample in period), default=0) for period in self._periods(name)]

    def report(self) -> None:
        print(f"MiB in each of {PERIODS} periods: the median of memory, and the peak of disk")
        for name, samples in self.samples.items():
            peak = max((sample.memory or 0 for sample in samples), default=0)
            print(f"  {name:15} memory {in_mib(self._memory(name))}   peak {peak // MIB}")
            disk = self._disk(name)
            print(f"  {name:15} disk   {in_mib(disk)}   peak {max(disk) // MIB} of {self.sizes[name] // MIB}")

    def problems(self) -> list[str]:
        """Compares the last period with earlier ones. For memory only the one before counts, since a node restarts."""
        problems = []
        for name in self.volumes:
            *_, before, last = self._memory(name)
            if last - before > max(MEMORY_GROWTH_MAX, before * MEMORY_GROWTH_SHARE_MAX):
                problems.append(f"the memory of {name} has grown from {before // MIB} to {last // MIB} MiB")

            *earlier, last = self._disk(name)
            if last - max(earlier) > self.sizes[name] * DISK_GROWTH_SHARE_MAX:
                problems.append(f"the disk of {name} has grown from {max(earlier) // MIB} to {last // MIB} MiB")
        return problems


def resident_bytes(pid: int | None) -> int | None:
    if pid is None:
        return None
    try:
        found = re.search(r"VmRSS:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())
    except OSError:
        return None
    return int(found[1]) * 1024 if found else None


def in_mib(values: list[int]) -> str:
    return " ".join(f"{value // MIB:5}" for value in values)
