"""The I/O thread, which runs every connection of the process for both the blocking and the asyncio API.

Three rules keep it independent of the application:

- It runs no application code. Listeners, callbacks and log handlers run on `Workers`.
- It shares no lock with the application. Callers append to a queue and wait on a `Waiter` of their own, so a signal handler can call
  the SDK even if it has interrupted the SDK.
- Every entry into the SDK compares the process id, because a fork from C skips Python's hooks.
"""

import asyncio
import contextlib
import copy
import functools
import logging
import os
import sys
import weakref
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

from ._errors import ClosedError, Error, internal_error
from ._loop import Loop
from ._threads import Action, Waiter, Workers, logger, native
from ._waiting import within

type Job[T] = Coroutine[Any, Any, T]
OnError = Callable[[Error], object]

_MAX_REPORTS = 1000
"""Further log lines or errors are discarded while this many wait for a handler or callback that is stuck."""
_REPORT_SECONDS = 2


class _Process:
    """The threads of one process. Each kind of application code has its own, so that one that blocks does not hold up the others."""

    def __init__(self) -> None:
        self.loop = Loop()
        self.loop.set_exception_handler(lambda _, what: log(logging.ERROR, "%s", what["message"], cause=what.get("exception")))
        self.tasks: set[asyncio.Task[Any]] = set()
        self.logs = Workers("logs")
        self.errors = Workers("errors")
        self.callbacks = Workers("callbacks")
        self.unwritten: set[Action] = set()
        """The log lines that the handlers have not finished."""


class ForkAware:
    """An object whose connections and unfinished work are not inherited by a forked child."""

    def __init__(self) -> None:
        notice_fork()
        self._reset()
        _fork_aware.add(weakref.ref(self, _fork_aware.discard))

    def _reset(self) -> None:
        """Creates the state that belongs to one process. It must start no thread."""
        raise NotImplementedError


_pid = os.getpid()
_process: _Process | None = None
_starting: dict[int, Any] = {}
_fork_aware: set[weakref.ref[ForkAware]] = set()
_inherited: list[object] = []


def _start_lock() -> Any:
    """Each process has its own, since the parent's may have been held during the fork. The I/O thread never needs it."""
    return _starting.setdefault(os.getpid(), native("_thread", "RLock")())


def notice_fork() -> None:
    """Leaves the parent's state behind if this is a new process."""
    global _pid, _process
    if _pid == os.getpid():
        return
    with _start_lock():
        if _pid == os.getpid():
            return
        if _process is not None:
            _process.loop.disown_sockets()
        objects = [each for reference in _fork_aware.copy() if (each := reference()) is not None]
        # Finalizing the parent's coroutines would run their cleanup here, so they are kept alive.
        _inherited.append((_process, [vars(each).copy() for each in objects]))
        _process = None
        for each in objects:
            each._reset()
        _pid = os.getpid()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=notice_fork)


def process() -> _Process:
    """Starts the threads on first use. The application's threads call `notice_fork` before this."""
    global _process
    if _process is None:
        with _start_lock():
            new = _process or _Process()
            if _process is None:
                new.loop.start()
                _process = new
                for workers in (new.logs, new.errors, new.callbacks):
                    workers.start()
    return _process


def is_running() -> bool:
    """Returns whether this process has an I/O thread. Python stops it after the `atexit` functions."""
    return _process is not None and not sys.is_finalizing() and _pid == os.getpid()


def loop() -> Loop:
    return (_process or process()).loop


def call_soon(action: Action) -> None:
    """Runs a cleanup on the I/O thread. Without that thread there is nothing to clean up. This is safe in `__del__`."""
    if is_running():
        loop().call_soon_threadsafe(action)


def spawn[T](job: Job[T], on_death: OnError | None = None) -> asyncio.Task[T]:
    """Starts a task from the I/O thread. Either the caller reads its result, or `on_death` fails the work that it held."""
    current = process()

    def finish(task: asyncio.Task[T]) -> None:
        if (cause := _retire(task)) is not None and on_death is not None:
            on_death(died(cause))

    task = current.loop.create_task(job)
    current.tasks.add(task)
    task.add_done_callback(finish)
    return task


def _retire[T](task: asyncio.Task[T]) -> BaseException | None:
    """Reads the exception, or asyncio would log it if the caller has stopped waiting."""
    process().tasks.discard(task)
    return None if task.cancelled() else task.exception()


def died(cause: BaseException) -> Error:
    """Logs an unexpected exception, and returns the error for the work that it has interrupted."""
    error = internal_error(cause)
    log(logging.ERROR, "%s", error, cause=cause)
    return error


def log(level: int, text: str, *arguments: object, cause: BaseException | None = None) -> None:
    post_log(functools.partial(logger.log, level, text, *arguments, exc_info=cause))


def post_log(action: Action) -> None:
    """Runs an action that logs on the thread for the application's log handlers."""
    current = process()

    def write() -> None:
        try:
            action()
        finally:
            current.unwritten.discard(write)

    if len(current.unwritten) < _MAX_REPORTS:
        current.unwritten.add(write)
        current.logs.post(write)


def report(on_error: OnError | None, error: Error) -> None:
    """Passes a background error to the application's callback."""
    if on_error is not None and process().errors.backlog < _MAX_REPORTS:
        process().errors.post(functools.partial(on_error, copy.copy(error)))


async def logs_written() -> None:
    """Waits briefly for the log handlers, since the process may be about to exit."""
    current, written = process(), asyncio.Event()
    if current.unwritten:
        current.logs.post(lambda: current.loop.call_soon_threadsafe(written.set))
        await within(_REPORT_SECONDS, written.wait())


def check_not_finalizing() -> None:
    if sys.is_finalizing():
        raise ClosedError("the interpreter is shutting down")


def check_can_wait() -> None:
    check_not_finalizing()
    notice_fork()
    # The garbage collector runs finalizers on any thread.
    if asyncio._get_running_loop() is loop():
        raise RuntimeError("a finalizer on the SDK's I/O thread must not wait for the SDK")


def waker(future: asyncio.Future[None]) -> Action:
    """Returns a function that completes a future of the application's event loop from any thread."""

    def complete() -> None:
        if not future.done():
            future.set_result(None)

    def wake() -> None:
        # The application may have closed its loop.
        with contextlib.suppress(RuntimeError):
            future.get_loop().call_soon_threadsafe(complete)

    return wake


class _Call[T]:
    """A job that the I/O thread runs for a caller. If the caller leaves the `with` block early, the job is cancelled."""

    def __init__(self, job: Job[T], wake: Action) -> None:
        self._job = job
        self._wake = wake
        self._is_done = False

    def __enter__(self) -> None:
        loop().call_soon_threadsafe(self._start)

    def __exit__(self, *_: object) -> None:
        if not self._is_done:
            call_soon(lambda: self.task.cancel())

    def _start(self) -> None:
        self.task = loop().create_task(self._job)
        process().tasks.add(self.task)
        self.task.add_done_callback(self._finish)

    def _finish(self, task: asyncio.Task[T]) -> None:
        _retire(task)
        self._is_done = True
        self._wake()


def block_on[T](job: Job[T], wake_every: float | None = None) -> T:
    """Runs a job for a thread of the application. The job enforces its own deadline."""
    try:
        check_can_wait()
    except BaseException:
        job.close()
        raise
    waiter = Waiter()
    with (call := _Call(job, waiter.wake)):
        while not waiter.wait(wake_every):
            pass
    return call.task.result()


async def wait_on[T](job: Job[T]) -> T:
    """Runs a job for a task of the application."""
    done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    notice_fork()
    with (call := _Call(job, waker(done))):
        await done
    return call.task.result()


def backoffs() -> Iterator[float]:
    """The seconds to wait after each failure in a row."""
    seconds = 0.1
    while True:
        yield seconds
        seconds = min(2 * seconds, 1.0)
