"""Stores named jobs, on the I/O thread.

Several jobs can share their first try. One that it has not stored continues alone.
"""

import asyncio
import time
from collections.abc import Sequence

from .. import _decode, _encode, _fields, _named, _put, _runtime
from .._encode import STOP, STRUCT
from .._errors import Error, NetworkError
from .._message import Receipt, key_hash, to_bytes
from .._publish_call import OUTCOMES, Result
from .._publisher import copy_error
from .._silence import SILENCE_SECONDS
from ._destination import TURN_SECONDS, Destination
from ._entry import MAX_BYTES, MAX_JOBS
from ._named_calls import Tries
from ._request import Request


class NamedJob:
    """Like an `Entry`, it is created on the caller's thread. Its last repeat starts `margin` seconds before it is due."""

    def __init__(self, request: Request, margin: float) -> None:
        self.request, self.naming = request.named_fields()
        self.size = len(self.request) + len(self.naming)
        key = to_bytes(request.key or request.name or "")
        self.slot = (key, request.name)
        """A broker keeps one pending job for each."""
        self.order = None if request.delay or request.deliver_at else key_hash(key)
        """A job without a time is released at once, so it could overtake the other jobs of its key."""
        self.outcome: Result | None = None
        self._repeatable_for = request.repeatable_for
        self._margin = margin
        self.begin()

    def begin(self) -> None:
        """A delay counts from the first try that may store the job, so the wait for its turn does not shorten the time for repeats."""
        if not (isinstance(self.outcome, Error) and self.outcome.maybe_stored):
            self.repeatable_until = time.monotonic() + self._repeatable_for() - self._margin


class _Group:
    """The jobs that arrive during a call, and share the next one."""

    def __init__(self, destination: Destination, first: NamedJob, earlier: asyncio.Future[None]) -> None:
        self._jobs = [first]
        self._room = MAX_BYTES - first.size
        self.task = _runtime.spawn(self._try(destination, earlier, time.monotonic()))

    def offer(self, job: NamedJob) -> bool:
        if self.task.done() or job.size > self._room or len(self._jobs) == MAX_JOBS:
            return False
        self._jobs.append(job)
        self._room -= job.size
        return True

    async def _try(self, destination: Destination, earlier: asyncio.Future[None], started: float) -> None:
        await asyncio.wait([earlier], timeout=TURN_SECONDS)
        self._room = 0
        await _try_together(destination, self._jobs, started)


class NamedEnqueues(_runtime.ForkAware):
    """Lets concurrent enqueues share calls."""

    def _reset(self) -> None:
        self._latest: asyncio.Future[None] | None = None
        self._group: _Group | None = None

    async def put(self, destination: Destination, job: NamedJob) -> Receipt:
        started = time.monotonic()
        ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        try:
            if self._latest is None or self._latest.done():
                self._latest = ended
            elif min(job.repeatable_until - started, destination.retry_for) > 2 * SILENCE_SECONDS:
                # A shared call waits for the slowest of its partitions, so a job joins one only if it has time for a repeat.
                await self._share(destination, job, self._latest)
            return _named.receipt(await _finish(destination, job, started))
        finally:
            ended.set_result(None)

    async def _share(self, destination: Destination, job: NamedJob, earlier: asyncio.Future[None]) -> None:
        if self._group is None or not self._group.offer(job):
            self._group = _Group(destination, job, earlier)
            self._latest = self._group.task
        task = self._group.task
        try:
            await asyncio.wait([task])
        finally:
            # The job of a caller that has left must not be sent later. The others continue alone.
            task.cancel()


async def put_chunk(destination: Destination, jobs: Sequence[NamedJob]) -> None:
    """The jobs must have different slots. Those after a failed one may be left without an outcome."""
    started = time.monotonic()
    await _try_together(destination, jobs, started)
    for job in jobs:
        if isinstance(job.outcome, _decode.Published):
            continue
        try:
            job.outcome = await _finish(destination, job, started)
        except Error as error:
            job.outcome = error
            return
        # A whole chunk can take long in this way, so each further job has its own time.
        started = time.monotonic()


async def _try_together(destination: Destination, jobs: Sequence[NamedJob], started: float) -> None:
    if len(jobs) == 1:
        return
    arguments = [
        _encode.string(_fields.PUBLISH_NAMED_MANY_ARGS_QUEUE_NAME, destination.queue),
        _encode.sequence(_fields.PUBLISH_NAMED_MANY_ARGS_REQUESTS, STRUCT, [job.request + STOP for job in jobs]),
        _encode.sequence(_fields.PUBLISH_NAMED_MANY_ARGS_NAMINGS, STRUCT, [job.naming + STOP for job in jobs]),
    ]
    for job in jobs:
        job.begin()
    tries = Tries(destination, started, min(job.repeatable_until for job in jobs), may_create=True)
    failure: Error = NetworkError("the shared call has ended without a result for this job")
    try:
        outcomes = await tries.call("publishNamedMany", OUTCOMES, arguments, may_retry=False)
        for job, outcome in zip(jobs, outcomes):
            job.outcome = outcome.result or outcome.error.public()
    except Error as error:
        failure = error
    finally:
        if tries.maybe_stored:
            for job in jobs:
                job.outcome = job.outcome or copy_error(failure, maybe_stored=True)


async def _finish(destination: Destination, job: NamedJob, started: float) -> _decode.Published:
    if isinstance(job.outcome, _decode.Published):
        return job.outcome
    job.begin()
    tries = Tries(destination, started, job.repeatable_until, may_create=True)
    if job.outcome is not None:
        tries.follow(job.outcome)
    arguments = _named.arguments_of(destination.queue, job.request, job.naming)
    stored: _decode.Published = await tries.call("publishNamed", _put.PUBLISHED, [arguments])
    return stored
