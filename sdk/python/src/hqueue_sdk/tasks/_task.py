"""A function that can be enqueued."""

import functools
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import Any

from .._message import Data, Receipt
from .._named import IfPending
from ._arguments import Arguments, recorded
from ._outlet import Outlet
from ._request import Request, with_hook_headers

Put = Callable[[Request], Receipt]


class PreparedJob:
    """A job for `Tasks.enqueue_many`, from a task's `job`. Each time that it is enqueued makes a new job."""

    __slots__ = ("_outlet", "_request")

    def __init__(self, outlet: Outlet, request: Request) -> None:
        self._outlet = outlet
        self._request = request

    @property
    def task(self) -> str:
        """The name of its task."""
        return self._request.task

    @property
    def arguments(self) -> dict[str, Any]:
        """By name, as in a recording."""
        return recorded(self._request.value, self._request.headers)[0]

    def __repr__(self) -> str:
        return f"<PreparedJob {self.task}>"


class Enqueuer[**P]:
    """Enqueues the jobs of a task with fixed options, from `Task.using`."""

    def __init__(self, outlet: Outlet, arguments: Arguments, request: Request) -> None:
        self._outlet = outlet
        self._arguments = arguments
        self._request = request

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Receipt:
        """Stores a job durably, and retries while the broker is unreachable. `Queue.explain` takes the receipt.

        Raises TypeError at once if the arguments do not fit the function, or have a type that `hqueue_sdk.tasks` does not list.
        After `retry_for` seconds, it raises an `Error`. If that is `maybe_stored`, the job can still arrive, even after later jobs of
        its key.
        """
        return self._outlet.target.put(self._with_arguments(args, kwargs))

    async def aenqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Receipt:
        """Like `enqueue`, for async code. It uses no thread while it waits. If it is cancelled, a job that was sent may still be stored."""
        return await self._outlet.target.aput(self._with_arguments(args, kwargs))

    def job(self, /, *args: P.args, **kwargs: P.kwargs) -> PreparedJob:
        """Returns a job for `Tasks.enqueue_many`, and stores nothing. It checks the arguments as `enqueue` does."""
        return PreparedJob(self._outlet, self._with_arguments(args, kwargs))

    def _with_arguments(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> Request:
        request = self._request
        headers = with_hook_headers(self._outlet.set_headers, request.headers)
        return request.with_value(*self._arguments.encode(args, kwargs, headers, is_sorted=request.idempotency_key is not None))


class Task[**P, R_co](Enqueuer[P]):
    """A function that `Tasks.task` has decorated. Calling it runs the function here, without a broker and without the hook."""

    def __init__(self, outlet: Outlet, function: Callable[P, R_co], name: str, arguments: Arguments, *, unique: bool = False) -> None:
        functools.update_wrapper(self, function, updated=())
        super().__init__(outlet, arguments, Request(task=name, unique=unique))
        self.name = name
        """The topic of its jobs."""
        self._function = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R_co:
        return self._function(*args, **kwargs)

    def __repr__(self) -> str:
        return f"<Task {self.name}>"

    def call(self, /, *args: P.args, **kwargs: P.kwargs) -> R_co:
        """Runs the function here, for a unit test. Unlike a plain call, it passes the arguments through JSON, as a worker does."""
        decoded_args, decoded_kwargs = self._arguments.round_trip(args, kwargs)
        return self._function(*decoded_args, **decoded_kwargs)

    def using(
        self,
        *,
        key: Data | None = None,
        headers: Mapping[str, Data] | None = None,
        delay: float | timedelta | None = None,
        deliver_at: datetime | None = None,
        name: str | None = None,
        if_pending: IfPending | None = None,
        cron: str | None = None,
        time_zone: str | None = None,
        every: float | timedelta | None = None,
        idempotency_key: Data | None = None,
        transaction: object = None,
        unique: bool | None = None,
    ) -> Enqueuer[P]:
        """Returns a way to enqueue with these arguments of `Queue.put`. By default, jobs with the same `key` run one at a time, in order.

        Without a key, a job with a `name` uses that as its key, and any other job runs in parallel with the rest of its task.

        A repeat with the same `idempotency_key` within the queue's deduplication window stores nothing, and its receipt says `duplicate`.

        Jobs with `unique` are equal if they have the same task, key, arguments and headers, apart from tracing headers. Each is stored and
        gets its own id, and they run one at a time. One is skipped, with the reason `duplicate`, if an equal job has started after it was
        stored, and has succeeded. `unique` replaces the task's default, and excludes a name and a schedule.

        A name, an idempotency key and a transaction exclude each other.

        With a `transaction`, the job goes to the outbox of that PostgreSQL database, and runs only after a commit. Its receipt has no `id`
        or `job_id`, and the partition -1. The driver's errors reach you unchanged.

        - `enqueue` and `enqueue_many` take a DB-API connection or cursor with `%s` parameters, such as those of psycopg, psycopg2 and
          Django, or SQLAlchemy 2's `Session`, `scoped_session` or `Connection`.
        - `aenqueue` and `aenqueue_many` take an async connection or cursor of psycopg, a connection of asyncpg, or SQLAlchemy 2's
          `AsyncSession`, `async_scoped_session` or `AsyncConnection`.

        With SQLAlchemy, pass the session itself, because the driver's connection inside it may not have begun the transaction yet. If the
        session has several databases, pass its connection to the one with the outbox.

        The enqueue raises `ValueError` for asyncpg's pool, and for a connection in auto-commit outside a transaction block, because a
        rollback could not undo the job. Django's connection is accepted outside `atomic`, where it commits the job at once.
        """
        request = Request(
            task=self.name,
            key=key,
            headers=None if headers is None else dict(headers),
            delay=delay,
            deliver_at=deliver_at,
            name=name,
            if_pending=if_pending,
            cron=cron,
            time_zone=time_zone,
            every=every,
            idempotency_key=idempotency_key,
            transaction=transaction,
            unique=self._request.unique if unique is None else unique,
        )
        return Enqueuer(self._outlet, self._arguments, request)
