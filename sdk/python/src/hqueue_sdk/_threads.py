"""Hands work from the I/O thread to the application's threads, without ever making the I/O thread wait.

Under gevent, the application's threads are greenlets, while the I/O thread remains a thread of the operating system.
"""

import contextlib
import functools
import importlib
import logging
import math
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any

_LONGEST_WAIT_SECONDS = 3600

logger = logging.getLogger("hqueue_sdk")
"""Runs the application's handlers, so the I/O thread uses `_runtime.log` instead."""

Action = Callable[[], object]


def native(module: str, name: str) -> Any:
    """Returns an item of the standard library as it was before gevent patched it."""
    saved = getattr(sys.modules.get("gevent.monkey"), "saved", {}).get(module, {})
    return saved.get(name) or getattr(sys.modules.get(module) or importlib.import_module(module), name)


_allocate_lock = native("_thread", "allocate_lock")


def has_greenlets() -> bool:
    """Whether gevent has patched the standard library, so that a blocking call would hold up the other greenlets."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_anything_patched())


def _cooperative_gevent() -> Any:
    """Returns gevent if the caller should yield to other greenlets. A signal handler may run in the hub, which cannot yield."""
    if not has_greenlets():
        return None
    gevent = sys.modules["gevent"]
    return None if gevent.getcurrent() is gevent.get_hub() else gevent


class Waiter:
    """Blocks the thread or greenlet that created it until any thread calls `wake`, which may be called once."""

    def __init__(self) -> None:
        self.wake: Action
        gevent = _cooperative_gevent()
        self._needs_timer = gevent is not None
        """Without one, gevent takes the wait for a deadlock."""
        if gevent:
            event = native("gevent.event", "Event")()
            self.wake, self._wait = functools.partial(gevent.get_hub().loop.run_callback_threadsafe, event.set), event.wait
        else:
            lock = _allocate_lock()
            lock.acquire()
            self.wake, self._wait = lock.release, lock.acquire

    def wait(self, timeout: float | None = None) -> bool:
        """Returns False after `timeout` seconds."""
        if timeout is None and not self._needs_timer:
            return bool(self._wait())
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        while (left := deadline - time.monotonic()) > 0:
            if self._wait(timeout=min(left, _LONGEST_WAIT_SECONDS)):
                return True
        return False


def run_logged(action: Action) -> None:
    """Runs application code, which must not end its thread even with `SystemExit`."""
    try:
        action()
    except BaseException:
        with contextlib.suppress(BaseException):
            logger.exception("a callback failed")


class Workers:
    """Up to `limit` threads that run application code. A single worker runs its actions in order.

    Workers start each other, because starting a thread takes locks and waits. They are daemons, so a process can exit while one hangs.
    """

    def __init__(self, name: str, limit: int = 1) -> None:
        self._limit = limit
        self._name = name
        self._pid = os.getpid()
        self._actions: deque[Action | None] = deque()
        self._sleepers: deque[Waiter] = deque()
        # The I/O thread never takes this lock.
        self._counting = threading.Lock()
        self._threads = 1
        self._busy = 0

    @property
    def backlog(self) -> int:
        return len(self._actions)

    def start(self, number: int = 1) -> None:
        threading.Thread(target=self._work, name=f"hqueue-{self._name}-{number}", daemon=True).start()

    def set_limit(self, limit: int, starter: Workers) -> None:
        """If all workers are busy, none is there to start the next one. A thread of `starter` does that."""
        is_raised = limit > self._limit
        self._limit = limit
        if is_raised:
            starter.post(self._keep_a_spare)

    def post(self, action: Action | None) -> None:
        """Queues an action without waiting. None ends all workers."""
        self._actions.append(action)
        try:
            sleeper = self._sleepers.pop()
        except IndexError:
            return
        sleeper.wake()

    def _take(self) -> Action | None:
        # A greenlet survives a fork, and must not repeat the parent's work.
        while os.getpid() == self._pid:
            try:
                return self._actions.popleft()
            except IndexError:
                waiter = Waiter()
            self._sleepers.append(waiter)
            if self._actions:
                with contextlib.suppress(ValueError):
                    self._sleepers.remove(waiter)
            else:
                waiter.wait()
        return None

    def _work(self) -> None:
        become_busy = functools.partial(self._keep_a_spare, newly_busy=1)
        for action in iter(self._take, None):
            run_logged(become_busy)
            run_logged(action)
            del action
            with self._counting:
                self._busy -= 1
        self.post(None)

    def _keep_a_spare(self, newly_busy: int = 0) -> None:
        with self._counting:
            self._busy += newly_busy
            if self._busy < self._threads or self._threads >= self._limit:
                return
            number = self._threads = self._threads + 1
        try:
            self.start(number)
        except RuntimeError as error:
            logger.warning("the listeners of %r run with fewer threads: %s", self._name, error)
