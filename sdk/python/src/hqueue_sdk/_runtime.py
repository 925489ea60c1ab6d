"""The I/O thread. It runs every connection of the process on one event loop, and never a listener.

Both the blocking and the asyncio API hand their coroutines to it, so that a busy application cannot delay heartbeats.
"""

import asyncio
import concurrent.futures
import inspect
import logging
import os
import selectors
import threading
import weakref
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Concatenate, ParamSpec, TypeVar

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")
Job = Coroutine[Any, Any, T]

log = logging.getLogger("hqueue_sdk")


class _IoThread:
    def __init__(self) -> None:
        # An epoll instance would be shared with forked children, whose cleanup could unregister the parent's sockets.
        self.selector: selectors.BaseSelector = getattr(selectors, "PollSelector", selectors.SelectSelector)()
        self.loop = asyncio.SelectorEventLoop(self.selector)
        self.tasks: set[asyncio.Task[Any]] = set()
        self.thread = threading.Thread(target=self.loop.run_forever, name="hqueue-io", daemon=True)
        self.thread.start()


class ForkAware:
    """An object whose connections, locks and unfinished work are not inherited by a forked child."""

    def __init__(self) -> None:
        self._reset()
        _fork_aware.add(self)

    def _reset(self) -> None:
        """Creates the state that belongs to one process."""
        raise NotImplementedError


_io: _IoThread | None = None
_starting = threading.Lock()
_fork_aware: weakref.WeakSet[ForkAware] = weakref.WeakSet()
_inherited: list[object] = []


def _after_fork() -> None:
    global _io, _starting
    if _io is not None:
        # Without this, the parent's connections would stay open for as long as the child lives.
        with open(os.devnull, "rb") as null:
            for descriptor in _io.selector.get_map():
                os.dup2(null.fileno(), _io.selector.get_key(descriptor).fd, inheritable=False)
    # Keep the parent's state alive: finalizing its coroutines would run their cleanup here.
    _inherited.append((_io, [vars(each).copy() for each in _fork_aware]))
    _io, _starting = None, threading.Lock()
    for each in list(_fork_aware):
        each._reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def _current() -> _IoThread:
    global _io
    with _starting:
        if _io is None:
            _io = _IoThread()
        return _io


def loop() -> asyncio.AbstractEventLoop:
    return (_io or _current()).loop


def spawn(job: Job[T]) -> asyncio.Task[T]:
    """Starts a task from the I/O thread, and keeps it alive until it ends."""
    io = _current()
    task = io.loop.create_task(job)
    io.tasks.add(task)
    task.add_done_callback(io.tasks.discard)
    return task


def is_io_thread() -> bool:
    return _io is not None and threading.current_thread() is _io.thread


def forbid_io_thread() -> None:
    if is_io_thread():
        raise RuntimeError("a callback runs on the SDK's I/O thread, and must not wait for the SDK")


def block_on(job: Job[T]) -> T:
    try:
        forbid_io_thread()
    except RuntimeError:
        job.close()
        raise
    future: concurrent.futures.Future[T] = asyncio.run_coroutine_threadsafe(job, loop())
    try:
        return future.result()
    finally:
        future.cancel()


async def wait_on(job: Job[T]) -> T:
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(job, loop()))


def blocking(method: Callable[Concatenate[S, P], Job[T]]) -> Callable[Concatenate[S, P], T]:
    """Makes a blocking method of a coroutine that runs on the I/O thread."""

    def call(self: S, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return block_on(method(self, *args, **kwargs))

    return documented(call, method)


def awaitable(method: Callable[Concatenate[S, P], Job[T]]) -> Callable[Concatenate[S, P], Job[T]]:
    """Makes a method for the application's event loop of a coroutine that runs on the I/O thread."""

    async def call(self: S, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await wait_on(method(self, *args, **kwargs))

    return documented(call, method)


def documented(wrapper: T, source: object) -> T:
    """Lets `help` show the signature and documentation of `source`."""
    source = inspect.getattr_static(source, "__init__") if isinstance(source, type) else source
    wrapper.__doc__ = source.__doc__
    vars(wrapper)["__wrapped__"] = source
    return wrapper


def backoffs() -> Iterator[float]:
    """The seconds to wait after each failure in a row."""
    seconds = 0.1
    while True:
        yield seconds
        seconds = min(2 * seconds, 1.0)
