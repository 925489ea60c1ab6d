"""Drains subscribers and stores unsent messages when the process exits without closing them."""

import asyncio
import atexit
import contextlib
import functools
import os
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


@functools.cache
def _register_with_uwsgi() -> object:
    """uWSGI skips `atexit` and `uwsgi.atexit` in a worker that is receiving or handling a request, but not the C library's exit handlers.

    This is only for a server that stops gracefully. Others exit inside a signal handler, where entering Python can hang or crash the worker.
    It returns the handler, so that the cache keeps it alive.
    """
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or "gracefully_kill_them_all" not in repr(getattr(uwsgi, "opt", None)):
        return None

    def finish_if_busy(_: object) -> None:
        # An idle worker still has the application's hooks to run, which come first.
        if any(each["pid"] == os.getpid() and each["status"] != b"idle" for each in uwsgi.workers()):
            finish()

    # A statically linked server has neither ctypes nor these symbols.
    with contextlib.suppress(ImportError, OSError, AttributeError):
        import ctypes

        libc = ctypes.CDLL(None)
        handler = ctypes.CFUNCTYPE(None, ctypes.c_void_p)(finish_if_busy)
        # If Python ends first, as after `sys.exit`, this runs and removes the handler while it still can.
        atexit.register(libc["__cxa_finalize"], handler)
        libc["__cxa_atexit"](handler, None, handler)
        return handler
    return None


def cover_sent_messages(pid: int) -> None:
    """Called by a thread that has sent a message. An `atexit` function that runs after the SDK's has to store its messages at once."""
    _register_with_multiprocessing(pid)
    _register_with_uwsgi()
    if work.exiting_thread == threading.get_ident():
        finish()
