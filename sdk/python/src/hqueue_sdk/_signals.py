"""Stops the running subscribers on SIGINT or SIGTERM, without taking these signals from the application or its server."""

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

_SIGNALS = (signal.SIGINT, signal.SIGTERM)
CHECK_SECONDS = 1
"""How long `run` sleeps at a time. Python does not wake the main thread for a signal that another thread has received."""

_forking = threading.local()
_stops: list[Callable[[], None]] = []


class _Handler:
    def __init__(self, previous: Any) -> None:
        self.previous = previous

    def __call__(self, number: int, frame: object) -> None:
        _restore()
        for stop in _stops:
            stop()
        if callable(self.previous) and not (_stops and _only_interrupts(self.previous)):
            self.previous(number, frame)
        elif not _stops and signal.getsignal(number) is signal.SIG_DFL:
            # The application had saved this handler, and put it back after `run` had ended.
            signal.raise_signal(number)


def _only_interrupts(handler: object) -> bool:
    """Returns whether this is the SIGINT handler that Python or `asyncio.run` installs in every program."""
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    return handler is signal.default_int_handler or isinstance(owner, getattr(asyncio, "Runner", ()))


def _is_handled_in_c(number: int) -> bool:
    """uWSGI and `gevent.signal_handler` install handlers that Python does not know of, and could neither call nor restore."""
    known = signal.getsignal(number)
    if isinstance(known, int):
        with contextlib.suppress(ImportError, AttributeError):
            import ctypes

            actual: int = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))(number)
            return actual not in (signal.SIG_DFL, signal.SIG_IGN)
    return known is None


def _restore() -> None:
    """Leaves a handler in place that the application has installed in the meantime."""
    for number in _SIGNALS:
        if isinstance(handler := signal.getsignal(number), _Handler):
            signal.signal(number, handler.previous)


def _before_fork() -> None:
    """Python would drop a signal that reaches the child before `_in_child` has run."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS if _stops else ())


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _in_child() -> None:
    """The subscribers stay with the parent, so signals have their usual effect again."""
    _stops.clear()
    _restore()
    _unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_unblock, after_in_child=_in_child)


@contextlib.contextmanager
def stopping(stop: Callable[[], None]) -> Iterator[None]:
    """The first signal calls `stop` and the application's handler, and a second has its usual effect. This needs the main thread."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _stops.append(stop)
    for number in _SIGNALS:
        if not isinstance(previous := signal.getsignal(number), _Handler) and not _is_handled_in_c(number):
            signal.signal(number, _Handler(previous))
    try:
        yield
    finally:
        if stop in _stops:
            _stops.remove(stop)
        if not _stops:
            _restore()
