"""Passes work from the SDK's threads to the loop that drains a connection, because kombu is not thread-safe."""

import contextlib
import socket
import time
import weakref
from collections import deque
from collections.abc import Callable

from .._errors import Error
from ._errors import Unavailable

Item = Callable[[], bool]
"""Returns whether it gave a message to a consumer."""


class Inbox:
    """Its socket is readable while it has items. Each source limits how many it adds."""

    def __init__(self) -> None:
        self._items: deque[Item] = deque()
        self._reader, self._writer = socket.socketpair()
        self._writer.setblocking(False)
        # Other threads may still write after the connection has closed.
        for each in (self._reader, self._writer):
            weakref.finalize(self, each.close).atexit = False

    def fileno(self) -> int:
        return self._reader.fileno()

    def put(self, item: Item) -> None:
        self._items.append(item)
        self._wake()

    def interrupt(self) -> None:
        """Makes `deliver_one` return, so that the loop turns to its other work."""
        self.put(lambda: True)

    def fail(self, error: Error) -> None:
        """Makes the loop reconnect, because one of its sources has died."""

        def report() -> bool:
            raise Unavailable(str(error)) from error

        self.put(report)

    def deliver_one(self, timeout: float | None) -> bool:
        """Returns False after `timeout` seconds. kombu counts replies by these calls, so each delivers only one."""
        deadline = None if timeout is None else time.monotonic() + timeout
        while self._wait(deadline):
            if not self._items:
                continue
            item = self._items.popleft()
            if self._items:
                self._wake()
            if item():
                return True
        return False

    def _wait(self, deadline: float | None) -> bool:
        self._reader.settimeout(None if deadline is None else max(0, deadline - time.monotonic()))
        try:
            self._reader.recv(4096)
        except (BlockingIOError, TimeoutError):
            return False
        return True

    def _wake(self) -> None:
        # A full socket is readable already.
        with contextlib.suppress(BlockingIOError):
            self._writer.send(b"\0")
