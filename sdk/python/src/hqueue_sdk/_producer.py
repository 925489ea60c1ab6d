"""The batching producer.

Each partition has one batch in flight, which is repeated with the same sequence number until it is stored. Messages that are sent in the
meantime form the next batch. The batches for one broker travel in one `publishMany`.
"""

import asyncio
import atexit
import copy
import functools
import math
import os
import random
import sys
import threading
import time
from collections import Counter, defaultdict, deque
from collections.abc import Mapping, Sequence

from . import _decode, _encode, _runtime
from ._client import BaseQueue, Resource
from ._delivery import Batch, Delivery
from ._encode import I16, I64, STOP, STRUCT, key_tail, length, message_head, message_tail
from ._errors import BrokerError, ClosedError, Error, ErrorCode, UnsupportedError, is_transient, needs_another_broker
from ._message import Data, to_bytes

_BATCH_BYTES = 1 << 20
_CALL_BYTES = 4 << 20
_MAX_MESSAGE_BYTES = _encode.MAX_REQUEST_BYTES - 1024
_OVERHEAD_BYTES = 64
"""Counted for each buffered message, so that tiny ones are bounded too."""
_CALLS_PER_BROKER = 2
_AVOID_OWNER_SECONDS = 30
_LOCATIONS_SECONDS = 1
_COUNT_SECONDS = 1
"""How long the partition count in a reply is used for keys."""
_RECOUNT_TIMEOUT_SECONDS = 3

_unflushed: set["BaseProducer"] = set()


@atexit.register
def _warn_of_unflushed() -> None:
    for producer in list(_unflushed):
        _runtime.log.error("exiting with unsent messages for queue %r: close or flush the producer first", producer._queue.name)
    _unflushed.clear()


@functools.cache
def _warn_without_atexit(_pid: int) -> None:
    """A child of `multiprocessing` skips `atexit`, and inherits no finalizers."""
    if util := sys.modules.get("multiprocessing.util"):
        util.Finalize(None, _warn_of_unflushed, exitpriority=-100)


def _errors_in(outcomes: Sequence[_decode.Outcome] | None) -> list[Error]:
    return [outcome.error.public() for outcome in outcomes or () if outcome.result is None]


class _Lane:
    """The unfinished batches of one partition, oldest first."""

    def __init__(self) -> None:
        self.batches: deque[Batch] = deque()
        self.filling: Batch | None = None
        self.last_number = 0
        self.is_waiting = False
        """For a reply, or for the end of a backoff."""
        self.backoffs = _runtime.backoffs()
        self.is_failing = False


class BaseProducer(Resource, _runtime.ForkAware):
    def __init__(self, queue: BaseQueue, *, retry_for: float = 60.0, buffer_bytes: int = 32 << 20) -> None:
        """Opens a producer that batches messages, and retries them without duplicates and in order.

        A message fails if it is not stored within `retry_for` seconds, at most 300. `send` waits while `buffer_bytes` are unacknowledged.
        """
        if not 0 <= retry_for <= 300 or buffer_bytes < 1:
            raise ValueError("retry_for must be 0 to 300 seconds, and buffer_bytes positive")
        self._queue = queue
        self._brokers = queue._brokers
        self._retry_for = retry_for
        self._buffer_bytes = buffer_bytes
        self._partitions = 0
        self._is_closed = False
        super().__init__()

    def _reset(self) -> None:
        self._id = os.urandom(16)
        self._first_error: Error | None = None
        self._calls: Counter[str | None] = Counter()
        self._owners: list[str] = []
        self._avoided_until: dict[str, float] = {}
        self._locate_after = 0.0
        self._count_expires = 0.0
        self._recounting: asyncio.Task[None] | None = None
        self._progress = asyncio.Event()
        _unflushed.discard(self)
        # The lock guards the rest, which `_offer` changes on the application's threads.
        self._lock = threading.Lock()
        self._lanes: defaultdict[int, _Lane] = defaultdict(_Lane)
        self._ready: dict[int, _Lane] = {}
        self._buffered = 0
        self._keyless: int | None = None
        self._is_dispatch_due = False

    async def _open(self) -> None:
        self._partitions = len(await self._brokers.locations(self._queue.name))
        self._count_expires = time.monotonic() + _COUNT_SECONDS
        self._queue._client._producers.add(self)

    def _offer(
        self, topic: Data, value: Data, key: Data | None, headers: Mapping[str, Data] | None, partition: int | None
    ) -> Delivery | None:
        """Returns None if the caller must wait for `_room` first. This is the hot path."""
        if type(value) is not bytes:
            value = to_bytes(value)
        tail, hashed = message_tail(key, headers) if headers else key_tail(key)
        message = b"".join((message_head(topic), length(len(value)), value, tail))
        size = len(message) + _OVERHEAD_BYTES
        if size > _MAX_MESSAGE_BYTES:
            raise ValueError(f"a message of {len(message)} bytes does not fit into a request")
        if partition is not None and not (isinstance(partition, int) and 0 <= partition < 32767):
            raise ValueError(f"invalid partition {partition!r}")
        with self._lock:
            if self._is_closed:
                raise ClosedError("the producer is closed")
            if self._buffered >= self._buffer_bytes:
                return None
            if partition is None:
                if hashed is not None and time.monotonic() >= self._count_expires and not _runtime.is_io_thread():
                    return None
                partition = self._keyless if hashed is None else hashed % self._partitions
                if partition is None:
                    partition = self._choose_keyless()
            batch = self._lanes[partition].filling
            if batch is None or batch.size + size > _BATCH_BYTES:
                batch = self._start_batch(partition)
            batch.messages.append(message)
            batch.size += size
            self._buffered += size
            return Delivery(batch, len(batch.messages) - 1)

    def _choose_keyless(self) -> int:
        """Messages without a key fill one batch, and then move on to a partition that is not failing, if there is one."""
        first = random.randrange(self._partitions)
        candidates = (n % self._partitions for n in range(first, first + self._partitions))
        self._keyless = next((n for n in candidates if not self._lanes[n].is_failing), first)
        return self._keyless

    def _start_batch(self, partition: int) -> Batch:
        lane = self._lanes[partition]
        if lane.filling is not None and partition == self._keyless:
            self._keyless = None
        lane.filling = Batch(partition)
        lane.batches.append(lane.filling)
        _unflushed.add(self)
        _warn_without_atexit(os.getpid())
        if not lane.is_waiting:
            self._ready[partition] = lane
            if not self._is_dispatch_due:
                self._is_dispatch_due = True
                _runtime.loop().call_soon_threadsafe(self._dispatch)
        return lane.filling

    def _dispatch(self) -> None:
        """Sends the oldest batch of each ready partition, as far as the brokers have calls to spare."""
        calls: list[tuple[str | None, list[Batch]]] = []
        latest: dict[str | None, list[Batch]] = {}
        room: Counter[str | None] = Counter()
        with self._lock:
            self._is_dispatch_due = False
            for partition, lane in list(self._ready.items()):
                batch, address = lane.batches[0], self._route(partition)
                if batch.size > room[address]:
                    if self._calls[address] == _CALLS_PER_BROKER:
                        continue
                    self._calls[address] += 1
                    latest[address], room[address] = [], _CALL_BYTES
                    calls.append((address, latest[address]))
                latest[address].append(batch)
                room[address] -= batch.size
                del self._ready[partition]
                self._seal(lane, batch)
        for address, batches in calls:
            _runtime.spawn(self._publish(address, batches))

    def _seal(self, lane: _Lane, batch: Batch) -> None:
        lane.is_waiting = True
        if batch.number == 0:
            batch.number = lane.last_number = lane.last_number + 1
        if lane.filling is batch:
            lane.filling = None
            if batch.partition == self._keyless:
                self._keyless = None

    def _route(self, partition: int) -> str | None:
        """The partition's owner, or None for the configured brokers."""
        owner = self._owners[partition] if partition < len(self._owners) else ""
        return owner if owner and self._avoided_until.get(owner, 0) <= time.monotonic() else None

    async def _publish(self, address: str | None, batches: list[Batch]) -> None:
        results: Sequence[_decode.Published | Error]
        try:
            requests = _encode.sequence(2, STRUCT, [self._request(batch) for batch in batches])
            returns = _decode.list_of(_decode.struct(_decode.Outcome))
            name = _encode.string(1, self._queue.name)
            outcomes = await self._brokers.call("publishMany", returns, name, requests, address=address, errors_in=_errors_in)
            results = [outcome.result or outcome.error.public() for outcome in outcomes or ()]
            if len(results) != len(batches):
                raise BrokerError(f"the broker answered {len(results)} of {len(batches)} requests")
        except Error as error:
            results = [error] * len(batches)
        self._calls[address] -= 1
        for batch, result in zip(batches, results, strict=True):
            if isinstance(result, Error):
                # An owner that is unreachable, untrusted or too old may still be reached through a configured broker.
                if address is not None and (needs_another_broker(result) or isinstance(result, UnsupportedError)):
                    self._avoided_until[address] = time.monotonic() + _AVOID_OWNER_SECONDS
                    result.retryable = True
                self._retry_or_fail(batch, result)
            else:
                self._stored(batch, result)
        self._dispatch()

    def _request(self, batch: Batch) -> bytes:
        fields = _encode.number(2, I16, batch.partition) + _encode.string(7, self._id) + _encode.number(8, I64, batch.number)
        return _encode.sequence(1, STRUCT, batch.part(), then=fields + STOP)

    def _stored(self, batch: Batch, result: _decode.Published) -> None:
        self._partitions = max(self._partitions, result.partitions)
        self._count_expires = time.monotonic() + _COUNT_SECONDS
        if result.forwarded and time.monotonic() >= self._locate_after:
            self._locate_after = time.monotonic() + _LOCATIONS_SECONDS
            _runtime.spawn(self._locate())
        lane = self._lanes[batch.partition]
        if lane.is_failing:
            lane.is_failing, lane.backoffs = False, _runtime.backoffs()
        self._advance(lane, result.ids, 2 * len(result.ids))
        self._resume(batch.partition)

    async def _locate(self) -> None:
        try:
            self._owners = await self._brokers.locations(self._queue.name)
        except Error as error:
            _runtime.log.debug("cannot locate the partitions of %r: %s", self._queue.name, error)

    def _retry_or_fail(self, batch: Batch, error: Error) -> None:
        lane = self._lanes[batch.partition]
        batch.maybe_stored |= error.maybe_stored
        if not is_transient(error):
            count = len(batch.part())
            if batch.maybe_stored or not (isinstance(error, BrokerError) and error.code is ErrorCode.TOO_LARGE):
                self._fail(lane, error)
            elif count > 1:
                # Only the broker knows its limit. Halving finds the message that exceeds it, and saves the others.
                batch.start_part(count // 2)
            else:
                self._first_error = self._first_error or error
                self._advance(lane, [error], 1)
            self._resume(batch.partition)
            return
        lane.is_failing = True
        while lane.batches and time.monotonic() >= lane.batches[0].created + self._retry_for:
            self._fail(lane, error)
        _runtime.loop().call_later(next(lane.backoffs), self._end_backoff, batch.partition)

    def _fail(self, lane: _Lane, cause: Error) -> None:
        error = copy.copy(cause)
        error.maybe_stored = lane.batches[0].maybe_stored
        self._first_error = self._first_error or error
        self._finish(lane, error)

    def _advance(self, lane: _Lane, results: Sequence[_decode.Id | Error], next_limit: int) -> None:
        batch = lane.batches[0]
        batch.results += results
        if len(batch.results) < len(batch.messages):
            batch.start_part(next_limit)
        else:
            self._finish(lane)

    def _finish(self, lane: _Lane, error: Error | None = None) -> None:
        """`error` applies to the messages that have no result."""
        with self._lock:
            batch = lane.batches.popleft()
            if lane.filling is batch:
                lane.filling = None
            self._buffered -= batch.size
            if self._buffered == 0:
                _unflushed.discard(self)
                self._count_expires = min(self._count_expires, time.monotonic() + _COUNT_SECONDS)
        if error is not None:
            batch.results += [error] * (len(batch.messages) - len(batch.results))
        batch.messages = []
        batch.outcome.set_result(batch.results)
        self._progress.set()

    def _resume(self, partition: int) -> None:
        with self._lock:
            lane = self._lanes[partition]
            lane.is_waiting = False
            if lane.batches:
                self._ready[partition] = lane

    def _end_backoff(self, partition: int) -> None:
        self._resume(partition)
        self._dispatch()

    async def _next_progress(self) -> None:
        self._progress.clear()
        await self._progress.wait()

    async def _room(self) -> None:
        while self._buffered >= self._buffer_bytes:
            await self._next_progress()
        if time.monotonic() >= self._count_expires:
            if self._recounting is None or self._recounting.done():
                self._recounting = _runtime.spawn(self._recount())
            await asyncio.wait([self._recounting])

    async def _recount(self) -> None:
        """An idle producer gets no replies, so it would not notice added partitions."""
        call = self._brokers.call("getQueueLocations", _decode.list_of(_decode.TEXT), _encode.string(1, self._queue.name))
        try:
            self._partitions = max(self._partitions, len(await asyncio.wait_for(call, _RECOUNT_TIMEOUT_SECONDS)))
            self._count_expires = time.monotonic() + _COUNT_SECONDS
        except (Error, asyncio.TimeoutError):
            # Keep the old count until a batch is stored or none is left, so that an outage delays `send` only once.
            self._count_expires = math.inf

    async def _flush(self) -> None:
        """Waits for every message sent so far. Raises the first error that any message has had since the last flush."""
        with self._lock:
            newest = [lane.batches[-1] for lane in self._lanes.values() if lane.batches]
        for batch in newest:
            while not batch.outcome.done():
                await self._next_progress()
        error, self._first_error = self._first_error, None
        if error is not None:
            raise error

    async def _close(self) -> None:
        """Refuses further messages, and flushes."""
        with self._lock:
            self._is_closed = True
        await self._flush()
