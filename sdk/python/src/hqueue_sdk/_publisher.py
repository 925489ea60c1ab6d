"""Stores a producer's batches. Everything here runs on the I/O thread.

Each partition has one batch in flight, which is repeated with the same sequence number until it is stored. Messages that are sent in the
meantime form the next batch. The batches for one broker travel in one `publishMany`.
"""

import asyncio
import copy
import itertools
import os
import random
import time
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence

from . import _decode, _encode, _runtime
from ._client import BaseQueue
from ._delivery import Batch
from ._encode import I16, I64, STOP, STRUCT
from ._errors import BrokerError, Error, ErrorCode, has_code
from ._failures import Failures
from ._fields import (
    PUBLISH_MANY_ARGS_QUEUE_NAME,
    PUBLISH_MANY_ARGS_REQUESTS,
    PUBLISH_REQUEST_MESSAGES,
    PUBLISH_REQUEST_PARTITION_ID,
    PUBLISH_REQUEST_PRODUCER_ID,
    PUBLISH_REQUEST_SEQUENCE_NUMBER,
)
from ._routes import Routes
from ._silence import Patience
from ._target import Target

OUTCOMES = _decode.list_of(_decode.struct(_decode.Outcome))
_CALL_BYTES = 4 << 20
_CALLS_PER_BROKER = 2
_FILL_SECONDS = 1
"""A message that joined an older batch would get much less than its time for retries."""


def errors_in(outcomes: Sequence[_decode.Outcome]) -> list[Error]:
    return [outcome.error.public() for outcome in outcomes if outcome.result is None]


class _Lane:
    """The unfinished batches of one partition, oldest first."""

    def __init__(self) -> None:
        self.batches: deque[Batch] = deque()
        self.last_number = 0
        self.is_waiting = False
        """For a reply, or for the end of a backoff."""
        self.backoffs = _runtime.backoffs()
        self.is_failing = False
        self.patience = Patience()


class Publisher:
    def __init__(self, queue: BaseQueue, retry_for: float, routes: Routes, failures: Failures, on_done: Callable[[Batch], None]) -> None:
        self._queue = queue
        self._retry_for = retry_for
        self._routes = routes
        self._failures = failures
        self._on_done = on_done
        self._tasks: set[asyncio.Task[None]] = set()
        self._start_afresh()

    def _start_afresh(self) -> None:
        self._id = os.urandom(16)
        self._calls: Counter[Target | None] = Counter()
        self._lanes: defaultdict[int, _Lane] = defaultdict(_Lane)
        self._ready: dict[int, _Lane] = {}
        self._in_flight: set[Batch] = set()
        self._keyless: Batch | None = None

    def newest_batches(self) -> list[Batch]:
        return [lane.batches[-1] for lane in self._lanes.values() if lane.batches]

    def batch_for(self, partition: int | None, size: int) -> Batch:
        """Returns the batch for a message. Messages without a partition fill one batch, and then move on to another partition."""
        if partition is None:
            if self._keyless is None or not self._accepts(self._keyless, size):
                self._keyless = self.batch_for(self._choose_partition(), size)
            return self._keyless
        lane = self._lanes[partition]
        if not lane.batches or not self._accepts(lane.batches[-1], size):
            if lane.batches:
                lane.batches[-1].capacity = 0
            lane.batches.append(Batch(partition))
            if not lane.is_waiting:
                self._ready[partition] = lane
        return lane.batches[-1]

    @staticmethod
    def _accepts(batch: Batch, size: int) -> bool:
        return batch.size + size <= batch.capacity and time.monotonic() < batch.created + _FILL_SECONDS

    def _choose_partition(self) -> int:
        """Prefers a partition that is not failing, and among those one whose owner is up."""
        count = self._routes.partitions
        first = random.randrange(count)
        candidates = (n % count for n in range(first, first + count) if not self._lanes[n % count].is_failing)
        fallback = next(candidates, first)
        return next(filter(self._routes.seems_up, itertools.chain([fallback], candidates)), fallback)

    def dispatch(self) -> None:
        """Sends the oldest batch of each ready partition, as far as the brokers have calls to spare."""
        latest: dict[Target | None, list[Batch]] = {}
        room: dict[Target | None, int] = {}
        for partition, lane in list(self._ready.items()):
            batch, owner = lane.batches[0], self._routes.owner(partition)
            if batch.size > room.get(owner, 0):
                if self._calls[owner] == _CALLS_PER_BROKER:
                    continue
                self._calls[owner] += 1
                latest[owner], room[owner] = [], _CALL_BYTES
                # The task starts after this loop has filled its list.
                self._spawn(self._publish(owner, latest[owner]))
            latest[owner].append(batch)
            room[owner] -= batch.size
            del self._ready[partition]
            lane.is_waiting, batch.capacity = True, 0
            if batch.number == 0:
                batch.number = lane.last_number = lane.last_number + 1

    def _spawn(self, job: _runtime.Job[None]) -> None:
        task = _runtime.spawn(job, self.abort)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def abort(self, error: Error) -> None:
        """Fails every unfinished batch. Later batches get a new producer id."""
        for task in self._tasks:
            task.cancel()
        for batch in self._in_flight:
            batch.maybe_stored = True
        for lane in self._lanes.values():
            while lane.batches:
                self._fail(lane, error)
        self._start_afresh()

    async def _publish(self, owner: Target | None, batches: list[Batch]) -> None:
        results: Sequence[_decode.Published | Error]
        producer_id = self._id
        self._in_flight.update(batches)
        patience = max((self._lanes[batch.partition].patience for batch in batches), key=lambda each: each.seconds)
        patience.repeatable_until = min(batch.created for batch in batches) + self._retry_for
        try:
            outcomes = await self._queue._brokers.call(
                "publishMany",
                OUTCOMES,
                *self._request(batches),
                target=owner,
                errors_in=errors_in,
                may_share=self._routes.may_share,
                patience=patience,
            )
            results = [outcome.result or outcome.error.public() for outcome in outcomes]
            if len(results) != len(batches):
                raise BrokerError(f"the broker answered {len(results)} of {len(batches)} requests")
        except Error as error:
            results = [error] * len(batches)
        if producer_id != self._id:
            # The call was aborted, and `asyncio.wait_for` has swallowed its cancellation.
            return
        self._calls[owner] -= 1
        for batch, result in zip(batches, results, strict=True):
            if isinstance(result, Error):
                self._retry_or_fail(owner, batch, result)
            elif len(result.ids) != len(batch.part()):
                self._retry_or_fail(owner, batch, BrokerError("the broker did not return one id for each message"))
            else:
                self._stored(batch, result)
            self._in_flight.remove(batch)
        self.dispatch()

    def _request(self, batches: list[Batch]) -> list[bytes]:
        """Returns the arguments in pieces, so that the messages are copied only once, into the frame."""
        pieces = [
            _encode.string(PUBLISH_MANY_ARGS_QUEUE_NAME, self._queue.name),
            _encode.sequence_head(PUBLISH_MANY_ARGS_REQUESTS, STRUCT, len(batches)),
        ]
        producer_id = _encode.string(PUBLISH_REQUEST_PRODUCER_ID, self._id)
        for batch in batches:
            messages = batch.part()
            pieces.append(_encode.sequence_head(PUBLISH_REQUEST_MESSAGES, STRUCT, len(messages)))
            pieces += messages
            pieces += (
                _encode.number(PUBLISH_REQUEST_PARTITION_ID, I16, batch.partition),
                producer_id,
                _encode.number(PUBLISH_REQUEST_SEQUENCE_NUMBER, I64, batch.number),
                STOP,
            )
        return pieces

    def _stored(self, batch: Batch, result: _decode.Published) -> None:
        self._routes.note_stored(result)
        lane = self._lanes[batch.partition]
        if lane.is_failing:
            lane.is_failing = False
            lane.backoffs = _runtime.backoffs()
            lane.patience = Patience()
        self._advance(lane, result.ids, 2 * len(result.ids))
        self._resume(batch.partition)

    def _retry_or_fail(self, owner: Target | None, batch: Batch, error: Error) -> None:
        lane = self._lanes[batch.partition]
        batch.maybe_stored |= error.maybe_stored
        if self._routes.should_retry(owner, error):
            lane.is_failing = error.retryable = True
            self._routes.note_down(batch.partition)
            # A batch that has not reached the owner gets its attempt through the configured brokers, however late it is.
            is_rerouted = owner is not None and self._routes.owner(batch.partition) is None and not batch.maybe_stored
            while not is_rerouted and lane.batches and time.monotonic() >= lane.batches[0].created + self._retry_for:
                self._fail(lane, error)
            self._spawn(self._back_off(batch.partition, next(lane.backoffs)))
            return
        if batch.maybe_stored or not has_code(error, ErrorCode.TOO_LARGE, ErrorCode.NO_SPACE):
            self._fail(lane, error)
        elif (count := len(batch.part())) > 1:
            # Only the broker knows its limits. Halving finds a part that fits, or the message that exceeds them.
            batch.start_part(count // 2)
        else:
            # A queue without room for one message is full, so the rest of the batch is not tried one by one.
            self._fail(lane, error, 1 if has_code(error, ErrorCode.TOO_LARGE) else None)
        self._resume(batch.partition)

    def _fail(self, lane: _Lane, cause: Error, count: int | None = None) -> None:
        """Fails the next `count` messages of the oldest batch, or all that have no result."""
        batch, error = lane.batches[0], copy.copy(cause)
        error.maybe_stored = batch.maybe_stored
        senders = batch.senders[len(batch.results) :][:count]
        self._failures.add(senders, error)
        self._advance(lane, [error] * len(senders), 1)

    def _advance(self, lane: _Lane, results: Sequence[_decode.Id | Error], next_limit: int) -> None:
        batch = lane.batches[0]
        batch.results += results
        if len(batch.results) < len(batch.messages):
            batch.start_part(next_limit)
        else:
            lane.batches.popleft()
            batch.messages, batch.senders, batch.capacity, batch.is_done = [], [], 0, True
            self._on_done(batch)

    def _resume(self, partition: int) -> None:
        lane = self._lanes[partition]
        lane.is_waiting = False
        if lane.batches:
            self._ready[partition] = lane

    async def _back_off(self, partition: int, seconds: float) -> None:
        await asyncio.sleep(seconds)
        self._resume(partition)
        self.dispatch()
