"""Enqueues the jobs of an iterable in chunks. The caller fills one chunk while the I/O thread stores the one before it."""

import asyncio
from collections.abc import AsyncIterable, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, cast

from .. import _decode, _named, _runtime
from .._errors import Error
from .._message import Receipt
from .._threads import Waiter
from . import _outbox
from ._entry import MAX_BYTES, MAX_JOBS, Caller, Entry, not_sent
from ._named_jobs import NamedJob, put_chunk
from ._outlet import Outlet
from ._sender import Sender
from ._task import PreparedJob


@dataclass(frozen=True)
class FailedJob:
    """A job of `Tasks.enqueue_many` that is not known to be stored."""

    index: int
    """Its position in the iterable, from 0."""
    job: PreparedJob
    error: Exception
    """An `Error`, the `TypeError` or `ValueError` of an invalid job, or the error of a transaction's database driver."""

    @property
    def maybe_stored(self) -> bool:
        """Whether the job may have been stored despite the error."""
        return isinstance(self.error, Error) and self.error.maybe_stored


class EnqueueManyError(Error):
    """`Tasks.enqueue_many` has stopped early. `__cause__` is the reason, which may be an exception from the iterable.

    It is `maybe_stored` if any job is or may be stored.
    """

    taken = 0
    """How many jobs were taken from the iterable. All of them are stored, except those in `failed`."""
    failed: Sequence[FailedJob] = ()
    """In the order of the iterable."""


class _Chunk:
    def __init__(self, start: int) -> None:
        self.start = start
        self.jobs: list[PreparedJob] = []
        self.entries: dict[int, Entry] = {}
        """By the job's position in the chunk."""
        self.named: dict[int, NamedJob] = {}
        self.rows: list[_outbox.Row] = []
        """The jobs of a transaction have these instead of entries."""
        self._size = 0
        self._slots: set[object] = set()
        """Each has one named job, so that a repeat cannot undo a later one."""
        self._kinds: dict[int, object] = {}
        """By the hash of a key. Each change of kind takes a round trip, and too many of those would use up the chunk's retry time."""

    def offer(self, job: PreparedJob, encoded: Entry | NamedJob | _outbox.Row) -> bool:
        size = sum(map(len, encoded[:-1])) if isinstance(encoded, tuple) else encoded.size
        is_full = len(self.jobs) == MAX_JOBS or self._size + size > MAX_BYTES
        if self.jobs and (is_full or job._request.transaction is not self.jobs[0]._request.transaction):
            return False
        if isinstance(encoded, Entry):
            if encoded.order is not None and self._kinds.setdefault(encoded.order, encoded.is_idempotent) != encoded.is_idempotent:
                return False
            self.entries[len(self.jobs)] = encoded
        elif isinstance(encoded, NamedJob):
            if encoded.slot in self._slots or (encoded.order is not None and self._kinds.setdefault(encoded.order, NamedJob) is not NamedJob):
                return False
            self._slots.add(encoded.slot)
            self.named[len(self.jobs)] = encoded
        else:
            self.rows.append(encoded)
        self.jobs.append(job)
        self._size += size
        return True

    def failure(self, position: int, error: Exception) -> FailedJob:
        return FailedJob(self.start + position, self.jobs[position], error)


def enqueue(outlet: Outlet, jobs: Iterable[PreparedJob]) -> int:
    return _complete(_Bulk(outlet, is_blocking=True, is_listed=type(jobs) in (list, tuple)).run(iter(jobs)))


async def aenqueue(outlet: Outlet, jobs: Iterable[PreparedJob] | AsyncIterable[PreparedJob]) -> int:
    bulk = _Bulk(outlet, is_blocking=False, is_listed=type(jobs) in (list, tuple))
    return await bulk.run(jobs if isinstance(jobs, AsyncIterable) else iter(jobs))


def enqueue_with_ids(outlet: Outlet, jobs: Sequence[PreparedJob]) -> list[str]:
    return _complete(_store_with_ids(outlet, jobs, is_blocking=True))


async def aenqueue_with_ids(outlet: Outlet, jobs: Sequence[PreparedJob]) -> list[str]:
    return await _store_with_ids(outlet, jobs, is_blocking=False)


async def _store_with_ids(outlet: Outlet, jobs: Sequence[PreparedJob], *, is_blocking: bool) -> list[str]:
    # The application may change its list while the call waits.
    jobs = list(jobs)
    for index, job in enumerate(jobs):
        if isinstance(job, PreparedJob) and job._request.transaction is not None:
            raise ValueError(f"the job at index {index} has a transaction, so it gets its id only after the commit: use enqueue_many")
    ids = [""] * len(jobs)
    await _Bulk(outlet, is_blocking=is_blocking, is_listed=True, ids=ids).run(jobs)
    return ids


def _complete[T](blocking: Coroutine[Any, Any, T]) -> T:
    try:
        blocking.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("a blocking enqueue was suspended")


class _Bulk:
    """With `is_blocking`, the coroutines block instead of suspending, so they need no event loop."""

    def __init__(self, outlet: Outlet, *, is_blocking: bool, is_listed: bool, ids: list[str] | None = None) -> None:
        _runtime.notice_fork()
        self._outlet = outlet
        self._target = outlet.target
        self._is_blocking = is_blocking
        self._is_listed = is_listed
        """Any other iterable may commit, cancel or block between two jobs, so one with a name or a transaction is stored before the next is read."""
        self._ids = ids
        """Gets the id of each stored job at the job's index, if the caller wants them."""
        self._taken = 0
        self._filling = _Chunk(0)
        self._caller: Caller | None = None
        self._in_flight: tuple[_Chunk, Waiter | asyncio.Future[None]] | None = None
        self._failed: list[FailedJob] = []

    async def run(self, jobs: Iterable[PreparedJob] | AsyncIterable[PreparedJob]) -> int:
        try:
            cause = await self._read(jobs)
            await self._flush()
        finally:
            if self._caller is not None:
                self._caller.has_left = True
        if cause is None and not self._failed:
            return self._taken
        failed = sorted(self._failed, key=lambda each: each.index)
        cause = cause or next((each.error for each in failed if not _is_retryable(each.error)), failed[0].error)
        error = EnqueueManyError(f"stored {self._taken - len(failed)} of the first {self._taken} jobs, and stopped: {cause!r}")
        error.taken = self._taken
        error.failed = failed
        error.retryable = _is_retryable(cause)
        error.maybe_stored = len(failed) < self._taken or any(each.maybe_stored for each in failed)
        raise error from cause

    async def _read(self, jobs: Iterable[PreparedJob] | AsyncIterable[PreparedJob]) -> Exception | None:
        """Returns the exception of the iterable. One that a signal handler raises elsewhere ends the call at once."""
        source = aiter(jobs) if isinstance(jobs, AsyncIterable) else iter(jobs)
        take: Callable[[], PreparedJob] | None = getattr(source, "__next__", None)
        while not self._failed and not (self._caller and self._caller.has_failed):
            try:
                job = take() if take else await anext(source)  # type: ignore[arg-type]
            except (StopIteration, StopAsyncIteration):
                break
            except Exception as error:  # noqa: BLE001 - it becomes the cause of the call's error
                return error
            self._taken += 1
            try:
                encoded = self._encode(job)
            except (TypeError, ValueError, OverflowError) as error:
                await self._flush()
                self._failed.append(FailedJob(self._taken - 1, job, error))
                break
            if encoded is None:
                await self._flush()
                self._filling.jobs.append(job)
                await self._advance()
            elif not self._filling.offer(job, encoded):
                await self._advance()
                self._filling.offer(job, encoded)
        return None

    def _encode(self, job: PreparedJob) -> Entry | NamedJob | _outbox.Row | None:
        """Returns None for a job that cannot join a chunk."""
        if not isinstance(job, PreparedJob):
            raise TypeError(f"expected the result of a task's job(), not {type(job).__name__}")
        if job._outlet is not self._outlet:
            raise ValueError(f"the task {job.task} belongs to another Tasks object")
        request = job._request
        if not isinstance(self._target, Sender):
            return None
        if request.transaction is None and not request.has_naming:
            return Entry(request)
        if not self._is_listed:
            return None
        if request.transaction is None:
            return self._target.named_job(request)
        return _outbox.parameters(self._target.name, request)

    async def _flush(self) -> None:
        while self._filling.jobs or self._in_flight:
            await self._advance()

    async def _advance(self) -> None:
        """Waits for the chunk in flight, and then sends the next one unless a job has failed."""
        if self._in_flight:
            sent, done = self._in_flight
            if isinstance(done, Waiter):
                done.wait()
            else:
                await done
            self._in_flight = None
            self._failed += [sent.failure(at, entry.outcome) for at, entry in sent.entries.items() if isinstance(entry.outcome, Error)]
            if self._ids is not None and not self._failed:
                for at, entry in sent.entries.items():
                    self._note_id(sent.start + at, entry.result())
        chunk = self._filling
        self._filling = _Chunk(chunk.start + len(chunk.jobs))
        if (chunk.entries or len(chunk.named) > 1) and not self._failed:
            await self._ship(chunk)
        elif chunk.jobs:
            await self._write(chunk)

    async def _write(self, chunk: _Chunk) -> None:
        """Stores the rows of a transaction, or a lone job, from the caller's thread."""
        request = chunk.jobs[0]._request
        target: Any = self._target
        arguments: tuple[object, ...] = (request,)
        if chunk.rows:
            target = _outbox
            arguments = (request.transaction, chunk.rows)
        try:
            if self._failed:
                raise not_sent()
            receipt = target.put(*arguments) if self._is_blocking else await target.aput(*arguments)
        except Exception as error:  # noqa: BLE001 - each database driver has its own errors
            self._failed += [chunk.failure(at, error) for at in range(len(chunk.jobs))]
        else:
            self._note_id(chunk.start, receipt)

    async def _ship(self, chunk: _Chunk) -> None:
        """Waits only for the named jobs."""
        assert isinstance(self._target, Sender)
        _runtime.check_can_wait()
        destination = self._target.destination
        if chunk.entries:
            done = Waiter() if self._is_blocking else asyncio.get_running_loop().create_future()
            self._in_flight = (chunk, done)
            self._caller = Caller(list(chunk.entries.values()))
            destination.submit(self._caller, done.wake if isinstance(done, Waiter) else _runtime.waker(done))
        if chunk.named:
            storing = put_chunk(destination, list(chunk.named.values()))
            if self._is_blocking:
                _runtime.block_on(storing)
            else:
                await _runtime.wait_on(storing)
            for at, job in chunk.named.items():
                if isinstance(job.outcome, _decode.Published):
                    self._note_id(chunk.start + at, _named.receipt(job.outcome))
                else:
                    self._failed.append(chunk.failure(at, job.outcome or not_sent()))

    def _note_id(self, index: int, receipt: Receipt) -> None:
        if self._ids is not None:
            job_id = receipt.job_id
            assert job_id is not None, "only a job in a transaction has no id"
            self._ids[index] = job_id


def _is_retryable(error: Exception) -> bool:
    return isinstance(error, Error) and error.retryable
