"""Stops the running subscribers on SIGINT or SIGTERM, without taking these signals from the application or its server."""

import asyncio
import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

_HANGUP = (signal.SIGHUP,) if hasattr(signal, "SIGHUP") else ()
_SIGNALS = (signal.SIGINT, signal.SIGTERM, *_HANGUP)
REPEAT_SECONDS = 1
"""Signals within this time count as one. A signal to a process group arrives twice if a launcher such as `uv run` passes its own on."""
CHECK_SECONDS = 1
"""How long `run` sleeps at a time. Python does not wake the main thread for a signal that another thread has received."""

_forking = threading.local()


class _Stops:
    """The functions that the first signal calls, and when it came."""

    def __init__(self) -> None:
        self.functions: list[Callable[[], None]] = []
        self.called_at: float | None = None


_stops = _Stops()


class _Handler:
    def __init__(self, previous: Any) -> None:
        self.previous = previous

    def __call__(self, number: int, frame: object) -> None:
        now = time.monotonic()
        if _stops.called_at is None:
            _stops.called_at = now
            for stop in _stops.functions:
                stop()
        # Without functions, the application had saved this handler, and put it back after `run` had ended.
        is_draining = bool(_stops.functions) and now - _stops.called_at < REPEAT_SECONDS
        if not is_draining:
            _restore()
        if callable(self.previous) and not (is_draining and _only_interrupts(self.previous)):
            self.previous(number, frame)
        elif not is_draining and signal.getsignal(number) is signal.SIG_DFL:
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


def handled_by_application() -> list[int]:
    """Returns the signals from other processes for which the application has installed a handler. This needs a POSIX system."""
    usual = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH)
    handled = [number for number in usual if callable(signal.getsignal(number)) or _is_handled_in_c(number)]
    return [int(number) for number in handled if signal.getsignal(number) is not signal.default_int_handler]


def _restore() -> None:
    """Leaves a handler in place that the application has installed in the meantime."""
    for number in _SIGNALS:
        if isinstance(handler := signal.getsignal(number), _Handler):
            signal.signal(number, handler.previous)


def _before_fork() -> None:
    """Python would drop a signal that reaches the child before `_in_child` has run."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS if _stops.functions else ())


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _in_child() -> None:
    """The subscribers stay with the parent, so signals have their usual effect again."""
    _stops.functions.clear()
    _restore()
    _unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_unblock, after_in_child=_in_child)


@contextlib.contextmanager
def stopping(stop: Callable[[], None], *, at_hangup: bool = False) -> Iterator[None]:
    """The first signal calls `stop` and the application's handler, and a later one has its usual effect. This needs the main thread.

    With `at_hangup`, SIGHUP counts too, unless the application handles or ignores it.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _stops.functions.append(stop)
    _stops.called_at = None
    for number in _SIGNALS:
        previous = signal.getsignal(number)
        is_wanted = number not in _HANGUP or (at_hangup and previous is signal.SIG_DFL)
        if is_wanted and not isinstance(previous, _Handler) and not _is_handled_in_c(number):
            signal.signal(number, _Handler(previous))
    try:
        yield
    finally:
        if stop in _stops.functions:
            _stops.functions.remove(stop)
        if not _stops.functions:
            _restore()
