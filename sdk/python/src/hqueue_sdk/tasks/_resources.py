"""Finds what a child of the worker command holds in the operating system: the programs that it has started, and its ports.

Children stay in the command's process group, so that a terminal and a service manager reach them. Their programs are therefore found as
their descendants, and on Linux also by an inherited variable, which still identifies a program whose parent has died.
"""

import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

MARK_VARIABLE = "HQUEUE_WORKER_PROCESS"

_KILL_ROUNDS = 3
"""A shell script can start its next program between the search and the kill."""


class _Process(NamedTuple):
    pid: int
    parent: int
    started: str

    @property
    def identity(self) -> str:
        """Unlike the id alone, this is not reused."""
        return f"{self.pid}@{self.started}"


def programs_of(pid: int) -> list[str]:
    """Returns the identities of a living process's descendants, for `kill_programs`."""
    processes = list(_processes())
    family = _with_descendants({pid}, processes)
    return [each.identity for each in processes if each.parent in family]


def kill_programs(mark: str, identities: Collection[str]) -> None:
    """Kills the processes that have this mark or one of these identities, and their descendants, but not the caller."""
    spared = {os.getpid()}
    for _ in range(_KILL_ROUNDS):
        processes = list(_processes())
        roots = {each.pid for each in processes if each.identity in identities or _has_mark(each.pid, mark)}
        found = _with_descendants(roots, processes) - spared
        if not found:
            return
        # A parent usually has the lower id, and then does not live to see its program fail.
        for pid in sorted(found):
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        spared |= found


def _with_descendants(roots: set[int], processes: list[_Process]) -> set[int]:
    family = set(roots)
    while more := {each.pid for each in processes if each.parent in family} - family:
        family |= more
    return family


def _processes() -> Iterator[_Process]:
    return _from_proc() if os.path.exists("/proc/self/stat") else _from_ps()


def _from_proc() -> Iterator[_Process]:
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):
            # These are the fields from the third on, as proc_pid_stat(5) lists them.
            fields = Path("/proc", pid, "stat").read_bytes().rpartition(b")")[2].split()
            yield _Process(int(pid), int(fields[1]), fields[19].decode())


def _from_ps() -> Iterator[_Process]:
    with contextlib.suppress(OSError):
        # Without an environment, the times do not depend on an application's locale and time zone.
        listed = subprocess.run(["/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "lstart="], capture_output=True, env={}, check=False)
        for line in listed.stdout.decode().splitlines():
            pid, parent, *started = line.split()
            yield _Process(int(pid), int(parent), "-".join(started))


def _has_mark(pid: int, mark: str) -> bool:
    try:
        return f"{MARK_VARIABLE}={mark}".encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return False


def holds_port() -> bool:
    """Returns whether this process listens on a socket or holds a file lock. To a replacement, both are the same obstacle."""
    with contextlib.suppress(OSError):
        return any(_is_server(int(each)) or _is_locked(int(each)) for each in os.listdir("/dev/fd"))
    return False


def _is_locked(descriptor: int) -> bool:
    """Only Linux tells."""
    try:
        return b" WRITE " in Path(f"/proc/self/fdinfo/{descriptor}").read_bytes()
    except OSError:
        return False


def _is_server(descriptor: int) -> bool:
    try:
        was_blocking = os.get_blocking(descriptor)
        # `socket.socket` may be gevent's. Closing a duplicate of the descriptor would release the locks on its file.
        borrowed = socket.SocketType(fileno=descriptor)
    except OSError:
        return False
    try:
        # Python has changed the mode if the application has set a default timeout.
        if socket.getdefaulttimeout() is not None:
            os.set_blocking(descriptor, was_blocking)
        address = borrowed.getsockname()
        is_bound = bool(address[1] if isinstance(address, tuple) else address)
        return is_bound and not _has_peer(borrowed)
    except (IndexError, OSError):
        return False
    finally:
        borrowed.detach()


def _has_peer(borrowed: socket.SocketType) -> bool:
    try:
        borrowed.getpeername()
    except OSError:
        return False
    return True
