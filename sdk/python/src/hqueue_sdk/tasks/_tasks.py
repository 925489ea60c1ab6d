"""The tasks of one queue."""

import contextlib
import inspect
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Iterator, Sequence
from datetime import timedelta
from typing import Any, ParamSpec, Protocol, TypeVar, overload

from .._blocking import Client, Queue
from .._health import State
from .._job_status import JobStatus
from .._message import Data
from .._policy import Missed, Policy
from .._registration import Options
from .._runtime import block_on, call_soon, wait_on
from .._subscriber import DEFAULT_CONCURRENCY
from . import _bulk, _schedules
from ._arguments import Arguments
from ._async_runner import AsyncRunner
from ._listener import Hook, Listener
from ._outlet import Outlet
from ._overview import JobCounts, ListedJob
from ._recording import Recorder, Recording
from ._request import Request, SetHeaders, check_set_headers
from ._sender import DEFAULT_PARTITIONS, DEFAULT_RETRY_SECONDS, Sender, dedup_window_ms
from ._task import PreparedJob, Task
from ._worker import Subscription, Worker

P = ParamSpec("P")
R = TypeVar("R")

DEFAULT_WAIT_SECONDS = 30.0


class _Decorator(Protocol):
    def __call__(self, function: Callable[P, R], /) -> Task[P, R]: ...


class Tasks:
    """Defines, enqueues and runs the tasks of one queue. It is thread-safe and survives `fork`.

    - `client` is a blocking `hqueue_sdk.Client`, also in asyncio code. Without one, it connects on first use, through HQUEUE_CONNECT and
      the other variables that `hqueue_sdk.connect` reads.
    - `partitions` applies if the queue has to be created.
    - `ttl` is how long the queue keeps finished jobs, by default 7 days. `dedup_window` is how long it remembers an idempotency key: from
      2 minutes, the default, to 24 hours. Both also apply to an existing queue, unless they are shorter or an operator has set its own.
    - `retry_for` is the seconds for which an enqueue, or another call about jobs, is retried, at most 60. With 0, it is tried once.
    - `around` is called with each job's message, and returns a context manager in which the task runs. If that swallows an exception, the
      job has succeeded. The hook runs on the job's thread, and an async task sees the context variables that it has set.
    - `set_headers` is called with an empty dict, and what it puts there becomes headers of the job. It runs in the caller's context at each
      `enqueue`, `aenqueue` and `job`, but not for the schedules that a worker declares. Headers from `using` have priority. A repeat with
      an idempotency key must get the same headers, apart from tracing headers.
    - With `context_per_thread`, a job sees the context variables that earlier jobs of its thread have set, such as a pushed Flask context.

    The async methods use no thread while they wait. If you cancel one, a call that was already sent may still take effect.
    """

    def __init__(
        self,
        queue: str,
        *,
        client: Client | None = None,
        partitions: int = DEFAULT_PARTITIONS,
        ttl: float | timedelta | None = None,
        retry_for: float = DEFAULT_RETRY_SECONDS,
        around: Hook | None = None,
        set_headers: SetHeaders | None = None,
        dedup_window: float | timedelta | None = None,
        context_per_thread: bool = False,
    ) -> None:
        check_set_headers(set_headers)
        self._outlet = Outlet(Sender(queue, client, partitions, ttl, retry_for, dedup_window_ms(dedup_window)), client, set_headers)
        self._around = around
        self._context_per_thread = context_per_thread
        self._tasks: dict[str, Task[..., Any]] = {}
        self._policies: dict[str, Policy] = {}
        """Has only the tasks that the worker runs."""
        self._schedules: dict[str, Request] = {}
        self._worker = Worker()

    @property
    def _sender(self) -> Sender:
        return self._outlet.sender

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
        retry_min: float | timedelta | None = None,
        retry_max: float | timedelta | None = None,
        timeout: float | timedelta | None = None,
        expires: float | timedelta | None = None,
        missed: Missed = "run",
        cron: str | None = None,
        time_zone: str | None = None,
        every: float | timedelta | None = None,
        enqueue_only: bool = False,
        slots: int | None = None,
        unique: bool = False,
    ) -> _Decorator: ...

    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        attempts: int | None = None,
        retry_min: float | timedelta | None = None,
        retry_max: float | timedelta | None = None,
        timeout: float | timedelta | None = None,
        expires: float | timedelta | None = None,
        missed: Missed = "run",
        cron: str | None = None,
        time_zone: str | None = None,
        every: float | timedelta | None = None,
        enqueue_only: bool = False,
        slots: int | None = None,
        unique: bool = False,
    ) -> Task[..., Any] | _Decorator:
        """Makes a function, which may be async, a task. `name` is the topic of its jobs, by default the function's name.

        A job fails or times out at most `attempts` times. `retry_min`, `retry_max` and `timeout` replace the subscriber's `retry-min`,
        `retry-max` and `max-run-time`. A job that has been due for longer than `expires` is skipped. Times are seconds or timedeltas.

        With `slots`, from 1 to 10,000, the task has that many slots in each process, in addition to `concurrency`. Its jobs run only in those,
        and no other job does.

        Async tasks share one event loop that the worker starts, and each takes a slot. One that blocks the loop delays all of them, even
        those with `slots`.

        With `every`, or with `cron` in the IANA `time_zone`, `run` declares a schedule that calls it without arguments. With
        `missed="skip"`, an occurrence is skipped if a later one is waiting.

        `unique` is the default for that argument of `Task.using`, so it matters where jobs are enqueued. It excludes a schedule.

        With `enqueue_only`, the function only gives the signature, and the jobs are left to other workers.
        """
        policy = Policy(attempts=attempts, retry_min=retry_min, retry_max=retry_max, timeout=timeout, expires=expires, missed=missed, slots=slots)
        is_scheduled = cron is not None or time_zone is not None or every is not None
        if enqueue_only and (policy.fields or slots or is_scheduled):
            raise ValueError("enqueue_only excludes a policy, slots and a schedule: set them in the worker that runs the task")

        def define(function: Callable[P, R], /) -> Task[P, R]:
            if not callable(function) or inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise TypeError("a task must be a function that is not a generator; to name it, use task(name=...)")
            topic = function.__name__ if name is None else name
            task = Task(self._outlet, function, topic, Arguments(topic, function), unique=unique)
            task._request.check()
            if task.name in self._tasks:
                raise ValueError(f"there is already a task named {task.name!r}: give one of them another name")
            if is_scheduled:
                value, headers = task._arguments.encode((), {})
                schedule = Request(task=topic, value=value, headers=headers, name=topic, cron=cron, time_zone=time_zone, every=every, unique=unique)
                schedule.check()
                self._schedules[task.name] = schedule
            self._tasks[task.name] = task
            if not enqueue_only:
                self._policies[task.name] = policy
                self._worker.follow_tasks()
            return task

        return define if function is None else define(function)

    def enqueue_many(self, jobs: Iterable[PreparedJob]) -> int:
        """Stores the results of `task.job(...)` in batches, with bounded memory and in each key's order. Returns their number.

        It is not atomic. If a job or the iterable fails, it stops, and `EnqueueManyError` says which jobs are stored.
        After a `KeyboardInterrupt`, any job that it has taken may be stored.

        Jobs with a name or a transaction are batched only from a list or a tuple. Up to 1,000 jobs of a transaction are then written with
        one statement. Any other iterable takes a statement for each job, because it could commit or roll back between two of them.
        """
        return _bulk.enqueue(self._outlet, jobs)

    async def aenqueue_many(self, jobs: Iterable[PreparedJob] | AsyncIterable[PreparedJob]) -> int:
        """Like `enqueue_many`, for async code. If it is cancelled, any of the jobs that it has taken may be stored."""
        return await _bulk.aenqueue(self._outlet, jobs)

    def enqueue_many_with_ids(self, jobs: Sequence[PreparedJob]) -> list[str]:
        """Like `enqueue_many` for a list, and returns the id of each job in the same order. A duplicate has the id of its original.

        If any job has a transaction, it raises `ValueError` and stores nothing, because such a job gets its id only after the commit.
        Other failures raise `EnqueueManyError`, which has no ids.
        """
        return _bulk.enqueue_with_ids(self._outlet, jobs)

    async def aenqueue_many_with_ids(self, jobs: Sequence[PreparedJob]) -> list[str]:
        """Like `enqueue_many_with_ids`, for async code. If it is cancelled, any of the jobs may be stored."""
        return await _bulk.aenqueue_with_ids(self._outlet, jobs)

    def cancel(self, name: str, *, key: Data | None = None) -> bool:
        """Cancels the delayed job or the schedule with this `name` and `key`, and returns whether one was pending.

        If a reply was lost, the result is that of the retry, which is False if the first try had cancelled the job.
        To cancel a job by its id, use `cancel_job`.
        """
        return self._outlet.target.cancel(name, key)

    async def acancel(self, name: str, *, key: Data | None = None) -> bool:
        """Like `cancel`, for async code. It uses no thread while it waits."""
        return await self._outlet.target.acancel(name, key)

    def cancel_job(self, job_id: str | None) -> bool:
        """Cancels a scheduled, queued, retrying or running job. A running one is interrupted, but a blocking function may go on.

        Returns True if the job is now `skipped` with the reason `cancelled`, also on a repeated call. Returns False if it is unknown or
        has ended in another way. A dead letter stays. The call is safe to repeat, so it is retried for `retry_for` seconds.

        It needs the `operate` grant. For a scheduled job, `produce` is enough, and for a due one, `consume` for the subscriber `tasks`.

        An invalid id raises the same errors as in `status`. It raises a `BrokerError` if the id belongs to a schedule, or if the queue or a
        grant is missing.
        """
        return self._outlet.target.cancel_job(job_id)

    async def acancel_job(self, job_id: str | None) -> bool:
        """Like `cancel_job`, for async code. It uses no thread while it waits."""
        return await self._outlet.target.acancel_job(job_id)

    def status(self, job_id: str | None) -> JobStatus:
        """Asks what has become of a job, by the `job_id` of its receipt or message. Any process with the `produce` grant can call it.

        A malformed id raises a `BrokerError` with the code `INVALID`, and an empty one `ValueError`. None, which is the id of a receipt
        from a transaction, raises `TypeError`.
        """
        return self._outlet.target.status(job_id)

    async def astatus(self, job_id: str | None) -> JobStatus:
        """Like `status`, for async code. It uses no thread while it waits."""
        return await self._outlet.target.astatus(job_id)

    def wait(self, job_id: str | None, timeout: float | timedelta = DEFAULT_WAIT_SECONDS) -> JobStatus:
        """Returns a job's status as soon as it is `succeeded`, `dead`, `skipped` or `unknown`. The id and the grant are as for `status`.

        After `timeout`, in seconds or as a timedelta, it raises a `TimeoutError`, and the job goes on. If no broker answers, that takes a
        second longer. A wait holds up no other call.
        """
        return block_on(self._outlet.manager.wait(job_id, _wait_seconds(timeout)))

    async def await_job(self, job_id: str | None, timeout: float | timedelta = DEFAULT_WAIT_SECONDS) -> JobStatus:
        """Like `wait`, for async code. It uses no thread while it waits."""
        return await wait_on(self._outlet.manager.wait(job_id, _wait_seconds(timeout)))

    def counts(self, task: str | None = None) -> JobCounts:
        """Counts the jobs of the task with this name, or of all tasks. It scans nothing, and needs the `monitor` grant.

        If a partition stays offline for `retry_for` seconds, it raises a `BrokerError` instead of returning figures that are too low.
        """
        return block_on(self._outlet.manager.counts(task))

    async def acounts(self, task: str | None = None) -> JobCounts:
        """Like `counts`, for async code. It uses no thread while it waits."""
        return await wait_on(self._outlet.manager.counts(task))

    def jobs(self, state: str, task: str | None = None, key: Data | None = None) -> Iterator[ListedJob]:
        """Iterates over the jobs in a state of `JobStatus` other than `unknown`, and fetches a page of them whenever it needs one.

        `task` and `key` select some of them, and an empty key selects those without one. Jobs that have ended come newest first, and the
        others oldest first. It needs the `monitor` grant, and `operate` to select by key. An offline partition is an error, as in `counts`.
        """
        manager = self._outlet.manager
        cursor: str | None = ""
        while cursor is not None:
            jobs, cursor = block_on(manager.page(state, task, key, cursor))
            yield from jobs

    async def ajobs(self, state: str, task: str | None = None, key: Data | None = None) -> AsyncIterator[ListedJob]:
        """Like `jobs`, for `async for`. It uses no thread while it waits."""
        manager = self._outlet.manager
        cursor: str | None = ""
        while cursor is not None:
            jobs, cursor = await wait_on(manager.page(state, task, key, cursor))
            for job in jobs:
                yield job

    def retry_job(self, job_id: str | None) -> bool:
        """Gives a dead job new attempts, or runs a scheduled or retrying one now. It needs the `operate` grant.

        Returns True also for a queued or running job, and False for one that has succeeded, was skipped or is unknown.
        If a reply is lost, it raises an `Error` that is `maybe_stored`, because a repeat could retry the job twice.
        """
        return block_on(self._outlet.manager.retry_job(job_id))

    async def aretry_job(self, job_id: str | None) -> bool:
        """Like `retry_job`, for async code. It uses no thread while it waits."""
        return await wait_on(self._outlet.manager.retry_job(job_id))

    def pause(self, task: str | None = None) -> None:
        """Keeps all workers from starting jobs of the task with this name, or of any task. It needs the `operate` grant.

        Running jobs finish, and enqueues go on. Later jobs of the same key wait behind a paused one.
        """
        block_on(self._outlet.manager.pause(task))

    async def apause(self, task: str | None = None) -> None:
        """Like `pause`, for async code. It uses no thread while it waits."""
        await wait_on(self._outlet.manager.pause(task))

    def unpause(self, task: str | None = None) -> None:
        """Ends the `pause` that had the same argument. So without one, a task that was paused by its name stays paused."""
        block_on(self._outlet.manager.unpause(task))

    async def aunpause(self, task: str | None = None) -> None:
        """Like `unpause`, for async code. It uses no thread while it waits."""
        await wait_on(self._outlet.manager.unpause(task))

    def run(self, *, concurrency: int | None = None, drain_timeout: float = 30.0, options: Options | None = None) -> None:
        """Runs jobs until `stop`, or on the main thread until SIGINT, SIGTERM or SIGHUP, and then drains. It declares the schedules.

        It waits for a broker that is unreachable, and raises a permanent error at once. The arguments are those of `Queue.subscribe`.

        If hung jobs fill the shared slots or those of a task, or one blocks the event loop of the async tasks, it lets the other jobs
        finish and raises `HungError`. Let that end the process, so that a supervisor restarts it.
        """
        worker = self._worker
        if worker.is_started:
            raise RuntimeError("the worker is already running")
        runner = AsyncRunner(on_blocked=lambda: call_soon(worker.retire_as_hung))
        try:
            worker.run([self._subscription(runner, concurrency, drain_timeout, options)])
        finally:
            runner.close()
            self._worker = Worker()

    def _subscription(self, runner: AsyncRunner, concurrency: int | None, drain_timeout: float, options: Options | None) -> Subscription:
        worker = self._worker
        sender = self._sender
        declarations = _schedules.Declarations(worker, sender, self._schedules)
        if slots := sum(policy.slots or 0 for policy in self._policies.values()):
            runner.add_threads((concurrency or DEFAULT_CONCURRENCY) + slots)

        def update_schedules() -> None:
            declarations.declare()
            _schedules.report_stale(worker, sender, self._tasks, self._policies.keys() - self._schedules.keys())

        return Subscription(
            sender=sender,
            listener=Listener(self._tasks, self._policies, self._around, runner),
            tasks=self._policies,
            scheduled_tasks=self._schedules,
            concurrency=concurrency,
            drain_timeout=drain_timeout,
            options=options,
            context_per_thread=self._context_per_thread,
            on_attached=update_schedules,
            refresh=declarations.restore,
            refresh_seconds=declarations.restore_seconds,
        )

    def stop(self) -> None:
        """Ends the current `run`, or else the next one, and returns at once. Any thread, task or signal handler can call it."""
        self._worker.stop()

    @contextlib.contextmanager
    def recording(self) -> Iterator[Recording]:
        """Records the enqueues and cancels of all threads, for a test without a broker. No task runs.

        `cancel_job` returns True for a job of this recording, whose status is then `skipped` with the reason `cancelled`. It returns False
        for any other id. Every other status is `unknown`.

        `wait` returns that status at once, `counts` has only zeros, `jobs` is empty, and `retry_job` returns False. `pause` and `unpause`
        change only `is_paused`.
        """
        previous = self._outlet.recorder
        recorder = Recorder()
        self._outlet.recorder = recorder
        try:
            yield recorder.recording
        finally:
            self._outlet.recorder = previous


def _wait_seconds(timeout: float | timedelta) -> float:
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    if not (isinstance(seconds, int | float) and seconds >= 0):
        raise ValueError(f"invalid timeout {timeout!r}: expected seconds or a timedelta, and not less than 0")
    return seconds
