"""Runs a process that may hang, or leave children behind that keep its output open."""

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

POLL_SECONDS = 0.05
# Test servers have keepers in process groups of their own, which stop the server and remove its files when the test ends.
CLEANUP_SECONDS = 3
# The output of a process that has ended is already in the pipe, so this only runs out if a child has survived it.
DRAIN_SECONDS = 5


def scale() -> int:
    """Long forms do this many times the work, and get this many times as long."""
    text = os.environ.get("HQUEUE_TEST_SCALE", "1")
    if not text.isdecimal() or int(text) == 0:
        sys.exit(f"HQUEUE_TEST_SCALE must be a positive integer, not {text!r}")
    return int(text)


def say(text: str) -> None:
    """Writes whole lines, also when several threads call it."""
    sys.stdout.buffer.write(f"{text}\n".encode(errors="replace"))
    sys.stdout.buffer.flush()


def family(root: int) -> dict[int, int]:
    """Returns the process group of a process and of each of its descendants."""
    children: dict[int, list[tuple[int, int]]] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError, ValueError):
            _, parent, group = stat.read_bytes().rpartition(b")")[2].split()[:3]
            children.setdefault(int(parent), []).append((int(stat.parent.name), int(group)))
    groups = {root: os.getpgrp()}
    unvisited = [root]
    while unvisited:
        for child, child_group in children.get(unvisited.pop(), []):
            groups[child] = child_group
            unvisited.append(child)
    return groups


def kill_all(pids: Sequence[int]) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal.SIGKILL)


class Process:
    """It stays in the caller's process group and session, so that Ctrl-C, a password prompt and `nice` work as usual."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], on_line: Callable[[str], None]) -> None:
        self._child = subprocess.Popen(
            command,
            env={**os.environ, **environment},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self._reader = threading.Thread(target=self._read, args=(on_line,), daemon=True)
        self._reader.start()

    def _read(self, on_line: Callable[[str], None]) -> None:
        for line in self._child.stdout or ():
            on_line(line.decode(errors="replace").rstrip("\n"))

    def is_running(self) -> bool:
        return self._child.poll() is None

    def finish(self) -> int:
        """Kills the process and its descendants if it is still running. Returns its exit code once its output has been read."""
        if self.is_running():
            groups = family(self._child.pid)
            kill_all([pid for pid, group in groups.items() if group == os.getpgrp()])
            keepers = [pid for pid, group in groups.items() if group != os.getpgrp()]
            if keepers:
                time.sleep(CLEANUP_SECONDS)
                kill_all(keepers)
        code = self._child.wait()
        self._reader.join(DRAIN_SECONDS)
        return code
