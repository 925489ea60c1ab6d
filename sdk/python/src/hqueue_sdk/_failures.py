"""Reports a producer's failed messages: to flushes, to the log and to the error callback."""

import asyncio
import copy
import logging
import sys
import threading
import weakref
from collections.abc import Sequence

from . import _exit, _runtime
from ._errors import Error

_LOG_SECONDS = 10


class _Token:
    """Stands for a thread. Unlike the thread's id, it is never reused."""


class _Local(threading.local):
    def __init__(self) -> None:
        self.token = _Token()


_local = _Local()


def current_sender() -> object:
    """Returns an object that stands for the calling task, greenlet or thread, and lives as long as that does."""
    if (loop := asyncio._get_running_loop()) is not None and (task := asyncio.current_task(loop)) is not None:
        return task
    # A server may apply gevent's patches after this module has created its thread-local.
    if "gevent.hub" in sys.modules and (greenlet := sys.modules["greenlet"].getcurrent()).parent is not None:
        return greenlet
    return _local.token


class Failures:
    """The I/O thread adds failures, and the application's threads take them. Each step that they share is atomic."""

    def __init__(self, queue: str, on_error: _runtime.OnError | None) -> None:
        self._queue = queue
        self._on_error = on_error
        self._unreported: dict[None, Error] = {}
        self._by_sender: weakref.WeakKeyDictionary[object, Error] = weakref.WeakKeyDictionary()
        self._unlogged = 0
        self._last: Error | None = None
        self._is_log_paused = False

    def add(self, senders: Sequence[object], error: Error) -> None:
        """Records one failed message for each item of `senders`."""
        for sender in set(senders):
            self._by_sender.setdefault(sender, error)
        self._unreported.setdefault(None, error)
        self._unlogged += len(senders)
        self._last = error
        _exit.work.drops.add(self.log_now)
        if not self._is_log_paused:
            self._is_log_paused = True
            # Batches that fail together share a line.
            _runtime.loop().call_soon(self._log_and_pause)

    def take(self, sender: object) -> Error | None:
        """Returns the sender's first failure since its last flush, or else the first that no flush has reported."""
        unreported = self._unreported.pop(None, None)
        # The traceback of a raised error would keep the sender alive.
        return copy.copy(self._by_sender.pop(sender, unreported))

    def _log_and_pause(self) -> None:
        self._is_log_paused = self._unlogged > 0
        if self._is_log_paused:
            self.log_now()
            _runtime.loop().call_later(_LOG_SECONDS, self._log_and_pause)

    def log_now(self) -> None:
        _exit.work.drops.discard(self.log_now)
        if self._unlogged and (error := self._last) is not None:
            reason = f"{error} (some may have been stored)" if error.maybe_stored else str(error)
            _runtime.log(logging.ERROR, "dropped %d messages for queue %r: %s", self._unlogged, self._queue, reason)
            # The callback shares the log's rate limit, because it may send a message that fails in turn.
            _runtime.report(self._on_error, error)
            self._unlogged = 0
