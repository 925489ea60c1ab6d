"""Stops the running subscribers on SIGINT or SIGTERM."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

_SIGNALS = (signal.SIGINT, signal.SIGTERM)

_forking = threading.local()
_stops: list[Callable[[], None]] = []
_previous: dict[int, Any] = {}


def _restore() -> None:
    while _previous:
        signal.signal(*_previous.popitem())


def _on_signal(*_: object) -> None:
    _restore()
    for stop in _stops:
        stop()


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
    """The first signal calls `stop`, and a second has its usual effect. Only the main thread can handle signals."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _stops.append(stop)
    if not _previous:
        for number in _SIGNALS:
            _previous[number] = signal.signal(number, _on_signal) or signal.SIG_DFL
    try:
        yield
    finally:
        if stop in _stops:
            _stops.remove(stop)
        if not _stops:
            _restore()
