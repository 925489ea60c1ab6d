"""Drains subscribers and stores unsent messages when the process exits without closing them."""

import asyncio
import atexit
import functools
import sys
import threading
import time
from collections.abc import Callable

from . import _runtime
from ._threads import Action

_DRAIN_SECONDS = 5.0
_FLUSH_SECONDS = 10.0

Finish = Callable[[float], _runtime.Job[None]]
"""Ends some work within the given seconds."""


class _Work(_runtime.ForkAware):
    def _reset(self) -> None:
        # These sets belong to the I/O thread.
        self.subscribers: set[Finish] = set()
        self.producers: set[Finish] = set()
        self.drops: set[Action] = set()
        """Each of these logs failed messages that the rate limit has held back."""
        self.exiting_thread: int | None = None
        self._deadline: float | None = None

    async def finish(self) -> None:
        await asyncio.gather(*(each(_DRAIN_SECONDS) for each in self.subscribers))
        self._deadline = self._deadline or time.monotonic() + _FLUSH_SECONDS
        await asyncio.gather(*(each(self._deadline - time.monotonic()) for each in self.producers))
        while self.drops:
            self.drops.pop()()
        await _runtime.logs_written()


work = _Work()


@atexit.register
def finish() -> None:
    work.exiting_thread = threading.get_ident()
    if _runtime.is_running():
        _runtime.block_on(work.finish())


@functools.cache
def _register_with_multiprocessing(_pid: int) -> None:
    """A child of `multiprocessing` skips `atexit`, and inherits no finalizers."""
    util = sys.modules.get("multiprocessing.util")
    if hasattr(util, "Finalize") and sys.modules["multiprocessing.process"].parent_process() is not None:
        sys.modules["multiprocessing.util"].Finalize(None, finish, exitpriority=-100)


def cover_sent_messages(pid: int) -> None:
    """Called by a thread that has sent a message. An `atexit` function that runs after the SDK's has to store its messages at once."""
    _register_with_multiprocessing(pid)
    if work.exiting_thread == threading.get_ident():
        finish()
