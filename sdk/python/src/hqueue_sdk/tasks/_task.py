"""A function that can be enqueued."""

import asyncio
import dataclasses
import functools
import inspect
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import Generic, ParamSpec, TypeVar

from .._message import Data, Receipt
from .._named import IfPending
from . import _arguments
from ._request import Request

P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)

Put = Callable[[Request], Receipt]


class Enqueuer(Generic[P]):
    """Enqueues the jobs of a task with fixed options, from `Task.using`."""

    def __init__(self, put: Put, signature: inspect.Signature, request: Request) -> None:
        self._put = put
        self._signature = signature
        self._request = request

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Receipt:
        """Stores a job durably, and retries while the broker is unreachable. `Queue.explain` takes the receipt.

        Raises TypeError at once if the arguments do not fit the function, or are not JSON.
        """
        return self._put(self._with_arguments(args, kwargs))

    async def aenqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Receipt:
        """Like `enqueue`, but waits in a thread, so that the event loop continues. If it is cancelled, the job may still be stored."""
        return await asyncio.to_thread(self._put, self._with_arguments(args, kwargs))

    def _with_arguments(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> Request:
        return dataclasses.replace(self._request, value=_arguments.encode(self._request.task, self._signature, args, kwargs))


class Task(Enqueuer[P], Generic[P, R_co]):
    """A function that `Tasks.task` has decorated. Calling it runs the function here, without a broker and without the hook."""

    def __init__(self, put: Put, function: Callable[P, R_co], name: str) -> None:
        functools.update_wrapper(self, function, updated=())
        super().__init__(put, inspect.signature(function), Request(task=name))
        self.name = name
        """The topic of its jobs."""
        self._function = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R_co:
        return self._function(*args, **kwargs)

    def __repr__(self) -> str:
        return f"<Task {self.name}>"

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
    ) -> Enqueuer[P]:
        """Returns a way to enqueue with these arguments of `Queue.put`. By default, jobs with the same `key` run one at a time, in order.

        Without a key, a job with a `name` uses that as its key, and any other job runs in parallel with the rest of its task.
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
        )
        return Enqueuer(self._put, self._signature, request)
