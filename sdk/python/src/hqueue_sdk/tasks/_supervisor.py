"""The parent process of a worker command. It runs no job, and keeps its children running until SIGINT or SIGTERM.

Each child runs the same command line again. A fork would lose the threads that the application has started, and share its connections.
"""

import contextlib
import functools
import os
import queue
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable

from .._signals import CHECK_SECONDS, stopping
from .._threads import Action, logger
from ._child import CANNOT_RUN, CHANNEL_VARIABLE, EXIT_SECONDS, READY, RETIRING, STOP

_RESTART_SECONDS = 1
"""The pause after a child has died, so that one that dies at once does not keep a core busy."""


class _Process:
    def __init__(self) -> None:
        self.channel, theirs = socket.socketpair()
        with theirs:
            environment = {**os.environ, CHANNEL_VARIABLE: str(theirs.fileno())}
            self.popen = subprocess.Popen([sys.executable, *sys.orig_argv[1:]], env=environment, pass_fds=[theirs.fileno()])
        self.is_ready = False
        self.is_retiring = False


class Supervisor:
    """Other threads and signal handlers only post events, which `run` handles."""

    def __init__(self, processes: int, drain_timeout: float, announce: Callable[[str], object]) -> None:
        self._wanted = processes
        self._drain_timeout = drain_timeout
        self._announce = announce
        self._announced: set[bytes] = set()
        self._children: set[_Process] = set()
        self._events: queue.SimpleQueue[Action] = queue.SimpleQueue()
        self._next_start = 0.0
        self._status: int | None = None
        """Is set when the command has to end."""

    def run(self) -> int:
        """Returns the command's exit status."""
        with stopping(lambda: self._events.put(lambda: self._end(0))):
            try:
                while self._status is None:
                    self._start_missing()
                    self._handle_event(self._next_start if self._has_vacancy() else None)
                self._drain()
            finally:
                for child in self._children:
                    logger.warning("killing worker process %d, which has not ended", child.popen.pid)
                    child.popen.kill()
                    child.popen.wait()
        return self._status

    def _handle_event(self, deadline: float | None) -> None:
        timeout = CHECK_SECONDS if deadline is None else min(max(deadline - time.monotonic(), 0), CHECK_SECONDS)
        with contextlib.suppress(queue.Empty):
            self._events.get(timeout=timeout)()

    def _end(self, status: int) -> None:
        if self._status is None:
            self._status = status

    def _has_vacancy(self) -> bool:
        """A child is replaced while its last jobs finish, which can take hours. The limit on all children bounds their memory."""
        working = sum(not child.is_retiring for child in self._children)
        return working < self._wanted and len(self._children) < 2 * self._wanted

    def _start_missing(self) -> None:
        while self._has_vacancy() and time.monotonic() >= self._next_start:
            try:
                child = _Process()
            except OSError as error:
                logger.error("cannot start a worker process: %s", error)
                self._next_start = time.monotonic() + _RESTART_SECONDS
                return
            self._children.add(child)
            threading.Thread(target=self._follow, args=(child,), name="hqueue-child", daemon=True).start()

    def _follow(self, child: _Process) -> None:
        reader = threading.Thread(target=self._read, args=(child,), name="hqueue-child-reader", daemon=True)
        reader.start()
        child.popen.wait()
        # A process that the child has forked may keep the channel open.
        with contextlib.suppress(OSError):
            child.channel.shutdown(socket.SHUT_RD)
        reader.join()
        self._events.put(functools.partial(self._on_exit, child))

    def _read(self, child: _Process) -> None:
        with contextlib.suppress(OSError), child.channel.makefile("rb") as lines:
            for line in lines:
                self._events.put(functools.partial(self._on_line, child, line))

    def _on_line(self, child: _Process, line: bytes) -> None:
        if line == RETIRING:
            child.is_retiring = True
            return
        child.is_ready = True
        if line not in self._announced:
            self._announced.add(line)
            self._announce(line.removeprefix(READY).removesuffix(b"\n").decode("unicode_escape"))

    def _on_exit(self, child: _Process) -> None:
        self._children.remove(child)
        child.channel.close()
        status = child.popen.returncode
        if status == CANNOT_RUN and not any(each.is_ready and not each.is_retiring for each in self._children):
            self._end(1)
        if self._status is None and (status != 0 or not child.is_retiring):
            cause = f"signal {-status}" if status < 0 else f"status {status}"
            logger.warning("worker process %d has ended with %s, and is replaced", child.popen.pid, cause)
            self._next_start = time.monotonic() + _RESTART_SECONDS

    def _drain(self) -> None:
        # A terminal or systemd has signalled the children too, and a second signal would end them at once.
        for child in self._children:
            with contextlib.suppress(OSError):
                child.channel.sendall(STOP)
        deadline = time.monotonic() + self._drain_timeout + EXIT_SECONDS
        while self._children and time.monotonic() < deadline:
            self._handle_event(deadline)
