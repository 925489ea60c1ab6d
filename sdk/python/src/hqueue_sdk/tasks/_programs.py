"""Finds the programs that a child of the worker command has started, and kills all but those that a finished job has detached.

Children stay in the command's process group, so that a terminal and a service manager reach them. Their programs are therefore found as
their descendants, and on Linux also by an inherited variable, which still identifies a program whose parent has died.

Times are the ticks in which the kernel records when a process started. A tick is usually 10 ms.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections import deque
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

MARK_VARIABLE = "HQUEUE_WORKER_PROCESS"

_KILL_ROUNDS = 3
"""A shell script can start its next program between the search and the kill."""
_MAX_GIVEN_UP = 10_000
"""Bounds the memory of a child that runs for months. It covers one job in each slot."""
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK") if hasattr(os, "sysconf") else 100


def current_tick() -> int:
    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    return time.clock_gettime_ns(clock) * _TICKS_PER_SECOND // 1_000_000_000


class _Process(NamedTuple):
    pid: int
    parent: int
    identity: str
    """Unlike the id alone, this is not reused."""
    started: int
    """0 if the system does not tell, as in gVisor."""


class Origins:
    """What is known about the jobs behind one child's programs. The child sends each update to its supervisor, because it may crash.

    | Update | Meaning |
    |---|---|
    | `first TICK` | The first job began at this tick |
    | `oldest TICK` | No job that is running, or will run, began before this tick |
    | `finished IDENTITY` | A job has started this program, and has finished |
    | `given-up TICK TICK` | A job ran between these ticks, and has returned without finishing |

    Before the first update, every program can be killed, such as one for which a failed start was waiting.
    """

    def __init__(self) -> None:
        self._first = sys.maxsize
        self._oldest = 0
        self._finished: set[str] = set()
        self._given_up: deque[range] = deque(maxlen=_MAX_GIVEN_UP)

    def update(self, text: str) -> None:
        """Any thread can call this. An update that another thread has overtaken only makes it spare less."""
        match text.split():
            case ["first", tick]:
                self._first = min(self._first, int(tick))
            case ["oldest", tick]:
                self._oldest = max(self._oldest, int(tick))
            case ["finished", identity]:
                self._finished -= {each for each in self._finished.copy() if not os.path.exists(f"/proc/{each.partition('@')[0]}")}
                self._finished.add(identity)
            case ["given-up", first, last]:
                self._given_up.append(range(int(first), int(last) + 1))

    def is_from_start(self, process: _Process) -> bool:
        """Returns whether it is older than every job. The next child will start it again, and may need its socket or its lock."""
        return 0 < process.started <= self._first and process.identity not in self._finished

    def spares(self, process: _Process) -> bool:
        is_older = 0 < process.started < self._oldest and not any(process.started in each for each in self._given_up.copy())
        return (is_older or process.identity in self._finished) and _is_detached(process.pid)


def _is_detached(pid: int) -> bool:
    """A program that stays in the command's process group, such as a pool or a helper, may be working for any job of the child."""
    try:
        return os.getpgid(pid) != os.getpgrp()
    except OSError:
        return False


def programs_of(pid: int) -> list[str]:
    """Returns the identities of a living process's descendants, for `kill_programs`."""
    processes = list(_processes())
    family = _with_descendants({pid}, processes)
    return [each.identity for each in processes if each.parent in family]


def programs_of_thread(since: int) -> list[str]:
    """Returns the identities of the calling thread's own child processes, from this tick on. Only Linux tells."""
    try:
        with open("/proc/thread-self/children", "rb", buffering=0) as file:
            pids = file.read().decode().split()
    except OSError:
        return []
    return [each.identity for each in _read_proc(pids) if each.started >= since]


def kill_programs(mark: str, identities: Collection[str], origins: Origins) -> None:
    """Kills the processes that have this mark or one of these identities, and their descendants.

    It leaves out the caller, and the programs that `origins` spares, with whatever those have started.
    """
    handled = {os.getpid()}
    for _ in range(_KILL_ROUNDS):
        processes = [each for each in _processes() if each.pid != os.getpid()]
        roots = {each.pid for each in processes if each.identity in identities or _has_mark(each.pid, mark)}
        family = _with_descendants(roots, processes)
        helpers = _with_descendants({each.pid for each in processes if each.pid in family and origins.is_from_start(each)}, processes)
        of_jobs = family - helpers
        spared = {each.pid for each in processes if each.pid in of_jobs and origins.spares(each)}
        found = family - _with_descendants(spared, processes) - handled
        if not found:
            return
        # A parent usually has the lower id, and then does not live to see its program fail.
        for pid in sorted(found):
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        handled |= found


def _with_descendants(roots: set[int], processes: list[_Process]) -> set[int]:
    family = set(roots)
    while more := {each.pid for each in processes if each.parent in family} - family:
        family |= more
    return family


def _processes() -> Iterator[_Process]:
    return _read_proc(list(filter(str.isdecimal, os.listdir("/proc")))) if os.path.exists("/proc/self/stat") else _from_ps()


def _read_proc(pids: list[str]) -> Iterator[_Process]:
    for pid in pids:
        with contextlib.suppress(OSError, IndexError):
            # These are the fields from the third on, as proc_pid_stat(5) lists them.
            fields = Path("/proc", pid, "stat").read_bytes().rpartition(b")")[2].split()
            started = int(fields[19])
            yield _Process(int(pid), int(fields[1]), f"{pid}@{started}", started)


def _from_ps() -> Iterator[_Process]:
    with contextlib.suppress(OSError):
        # Without an environment, the times do not depend on an application's locale and time zone.
        command = ["/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "etime=", "-o", "lstart="]
        listed = subprocess.run(command, capture_output=True, env={}, check=False)
        # An age is rounded to seconds, and a program must not seem older than the job that has started it.
        latest = current_tick() + _TICKS_PER_SECOND
        for line in listed.stdout.decode().splitlines():
            pid, parent, age, *date = line.split()
            yield _Process(int(pid), int(parent), f"{pid}@{'-'.join(date)}", latest - _seconds(age) * _TICKS_PER_SECOND)


def _seconds(age: str) -> int:
    """Reads the form [[days-]hours:]minutes:seconds."""
    parts = reversed(age.replace("-", ":").split(":"))
    return sum(int(part) * unit for part, unit in zip(parts, (1, 60, 3600, 86400), strict=False) if part.isdecimal())


def _has_mark(pid: int, mark: str) -> bool:
    try:
        return f"{MARK_VARIABLE}={mark}".encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return False
