"""The tasks of one queue."""

import asyncio
import contextlib
import inspect
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any, ParamSpec, Protocol, TypeVar, overload

from .._blocking import Client, Queue
from .._health import State
from .._message import Data, Receipt
from .._registration import Options
from . import _arguments, _schedules
from ._async_runner import AsyncRunner
from ._listener import Hook, Listener
from ._recording import Recorder, Recording
from ._request import Request
from ._sender import DEFAULT_PARTITIONS, DEFAULT_RETRY_SECONDS, DEFAULT_TTL, Sender
from ._task import Task
from ._worker import Subscription, Worker

P = ParamSpec("P")
R = TypeVar("R")


class _Decorator(Protocol):
    def __call__(self, function: Callable[P, R], /) -> Task[P, R]: ...


class Tasks:
    """Defines, enqueues and runs the tasks of one queue. It is thread-safe and survives `fork`.

    Without a `client`, it connects on first use, through HQUEUE_CONNECT and the other variables that `connect` reads. A missing queue is
    created with `partitions` and `ttl`. An enqueue or a cancel is retried for `retry_for` seconds, at most 60.

    `around` is called with each job's message, and returns a context manager in which the task runs.
    """

    def __init__(
        self,
        queue: str,
        *,
        client: Client | None = None,
        partitions: int = DEFAULT_PARTITIONS,
        ttl: float | timedelta = DEFAULT_TTL,
        retry_for: float = DEFAULT_RETRY_SECONDS,
        around: Hook | None = None,
    ) -> None:
        self._sender = Sender(queue, client, partitions, ttl, retry_for)
        self._target: Sender | Recorder = self._sender
        self._around = around
        self._tasks: dict[str, Task[..., Any]] = {}
        self._schedules: dict[str, Request] = {}
        self._worker = Worker()

    @property
    def queue(self) -> Queue:
        """The queue of the jobs, for example to `explain` a receipt."""
        return self._sender.queue

    @property
    def state(self) -> State:
        """The state of this process's worker, for health checks. It is `STOPPED` outside `run`."""
        return self._worker.state

    @overload
    def task(self, function: Callable[P, R], /) -> Task[P, R]: ...

    @overload
    def task(
        self,
        /,
        *,
        name: str | None = None,
        attempts: int | None = None,
        cron: str | None = None,
        time_zone: str | None = None,
        every: float | timedelta | None = None,
    ) -> _Decorator: ...

    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        attempts: int | None = None,
        cron: str | None = None,
        time_zone: str | None = None,
        every: float | timedelta | None = None,
    ) -> Task[..., Any] | _Decorator:
        """Makes a function, which may be async, a task. `name` is the topic of its jobs, by default the function's name.

        `attempts` lowers the subscription's `max-attempts` for this task. With `every`, or with `cron` in the IANA `time_zone`, `run`
        declares a schedule that calls it without arguments.
        """
        if attempts is not None and not (isinstance(attempts, int) and attempts >= 1):
            raise ValueError("attempts must be a positive integer")

        def define(function: Callable[P, R], /) -> Task[P, R]:
            if not callable(function) or inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise TypeError("a task must be a function that is not a generator; to name it, use task(name=...)")
            task = Task(self._put, function, function.__name__ if name is None else name, attempts)
            task._request.check()
            if task.name in self._tasks:
                raise ValueError(f"there is already a task named {task.name!r}: give one of them another name")
            if cron is not None or time_zone is not None or every is not None:
                value = _arguments.encode(task.name, task._signature, (), {})
                schedule = Request(task=task.name, value=value, name=task.name, cron=cron, time_zone=time_zone, every=every)
                schedule.check()
                self._schedules[task.name] = schedule
            self._tasks[task.name] = task
            return task

        return define if function is None else define(function)

    def cancel(self, name: str, *, key: Data | None = None) -> bool:
        """Cancels the delayed job or the schedule with this `name` and `key`, and returns whether one was pending.

        If a reply was lost, the result is that of the retry, which is False if the first try had cancelled the job.
        """
        return self._target.cancel(name, key)

    async def acancel(self, name: str, *, key: Data | None = None) -> bool:
        """Like `cancel`, but waits in a thread, so that the event loop continues."""
        return await asyncio.to_thread(self.cancel, name, key=key)

    def run(self, *, concurrency: int | None = None, drain_timeout: float = 30.0, options: Options | None = None) -> None:
        """Runs jobs until `stop`, or on the main thread until SIGINT or SIGTERM, and then drains. It also declares the schedules.

        It waits for a broker that is unreachable, and raises a permanent error at once. The arguments are those of `Queue.subscribe`.
        """
        worker = self._worker
        if worker.is_started:
            raise RuntimeError("the worker is already running")
        runner = AsyncRunner()

        def update_schedules() -> None:
            _schedules.declare(worker, self._sender, self._schedules)
            _schedules.report_stale(worker, self._sender, self._tasks, self._schedules)

        subscription = Subscription(
            sender=self._sender,
            listener=Listener(self._tasks, self._around, runner),
            concurrency=concurrency,
            drain_timeout=drain_timeout,
            options=options,
            on_attached=update_schedules,
            on_reattached=lambda: _schedules.restore(worker, self._sender, self._schedules),
        )
        try:
            worker.run([subscription])
        finally:
            runner.close()
            self._worker = Worker()

    def stop(self) -> None:
        """Ends the current `run`, or else the next one, and returns at once. Any thread, task or signal handler can call it."""
        self._worker.stop()

    @contextlib.contextmanager
    def recording(self) -> Iterator[Recording]:
        """Records the enqueues and cancels of all threads, for a test without a broker. No task runs."""
        previous = self._target
        recorder = Recorder()
        self._target = recorder
        try:
            yield recorder.recording
        finally:
            self._target = previous

    def _put(self, request: Request) -> Receipt:
        return self._target.put(request)
