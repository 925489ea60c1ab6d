"""Reads the user and system time of processes from Linux."""

import contextlib
import os
import time
from collections import defaultdict
from pathlib import Path


def own_seconds(pid: int) -> float:
    # This is the clock of clock_getcpuclockid(3), which Python lacks. The times in /proc have steps of 10 ms.
    return time.clock_gettime(~pid << 3 | 2)


class ProcessTree:
    """The processes of the machine at one moment. PostgreSQL, Celery and Dramatiq do their work in child processes."""

    def __init__(self) -> None:
        self._children: dict[int, list[int]] = defaultdict(list)
        self._ended_children_seconds: dict[int, float] = {}
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            # A process can end at any moment.
            with contextlib.suppress(OSError):
                fields_after_name = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
                parent = int(fields_after_name[1])
                ticks = sum(map(int, fields_after_name[13:15]))
                self._children[parent].append(pid)
                self._ended_children_seconds[pid] = ticks / os.sysconf("SC_CLK_TCK")

    def seconds(self, pid: int) -> float:
        """The time of a process and all its descendants."""
        total = self._ended_children_seconds[pid] + sum(map(self.seconds, self._children[pid]))
        with contextlib.suppress(OSError):
            total += own_seconds(pid)
        return total
