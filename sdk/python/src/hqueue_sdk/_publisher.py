"""Stores the batches of a producer, or of a queue's jobs. Everything here runs on the I/O thread.

Each partition has one numbered batch in flight, which is repeated with the same number until it is stored. Messages that are sent in the
meantime form the next batch. The batches for one owner travel in one call, because a call is answered only when its slowest owner is done.
"""

import asyncio
import copy
import itertools
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from . import _decode, _runtime
from ._delivery import Batch
from ._errors import Error, ErrorCode, has_code
from ._publish_call import Call, Numbering, Result
from ._routes import Routes
from ._silence import Patience
from ._target import Target

_CALLS_PER_OWNER = 2
"""One call can be filled and sent while the other waits for its sync."""
_MAX_UNNUMBERED = 1000
"""Of one lane in one call. Each may take a write of its own, so a longer call could look like a silent connection."""
_FILL_SECONDS = 1
"""A message that joined an older batch would get much less than its time for retries."""

OnResult = Callable[[Batch, list[Any], Result], None]
"""Gets a batch, the senders of its next messages, and their result."""


class Lane:
    """Unfinished batches for one partition, oldest first. Either all of them are numbered, or none."""

    def __init__(self, partition: int, numbering: Numbering, batches: Sequence[Batch] = ()) -> None:
        self.partition = partition
        self.numbering = numbering
        self.batches = deque(batches)
        self.is_waiting = False
        """For a reply, or for the end of a backoff."""
        self.forget_failures()

    def forget_failures(self) -> None:
        self.is_failing = False
        self.backoffs = _runtime.backoffs()
        self.patience = Patience()


class _Flight(NamedTuple):
    owner: Target | str
    lanes: list[Lane]
    """That of each batch."""
    task: asyncio.Task[None]


class Publisher:
    _call_type = Call
    _refusals_of_one: tuple[ErrorCode, ...] = (ErrorCode.TOO_LARGE,)
    """After these, the messages that follow the refused one are still tried."""

    def __init__(self, routes: Routes, retry_for: float, on_result: OnResult) -> None:
        self._routes = routes
        self._retry_for = retry_for
        self._on_result = on_result
        self._tasks: set[asyncio.Task[None]] = set()
        self._start_afresh()

    def _start_afresh(self) -> None:
        self._numbering = Numbering()
        self._lanes: dict[tuple[int, bool], Lane] = {}
        self._ready: dict[Lane, None] = {}
        self._flights: dict[Call, _Flight] = {}
        self._calls: Counter[Target | str] = Counter()
        self._keyless: Batch | None = None

    def newest_batches(self) -> list[Batch]:
        return [lane.batches[-1] for lane in self._lanes.values() if lane.batches]

    def batch_for(self, partition: int | None, size: int) -> Batch:
        """Returns the batch for a message. Messages without a partition fill one batch, and then move on to another partition."""
        if partition is None:
            if self._keyless is None or not (self._accepts(self._keyless, size) and self._routes.seems_up(self._keyless.partition)):
                self._keyless = self.batch_for(self._routes.choose_partition(), size)
            return self._keyless
        lane = self._lanes.get((partition, True))
        if lane and lane.batches:
            if self._accepts(lane.batches[-1], size):
                return lane.batches[-1]
            lane.batches[-1].capacity = 0
        return self._append(Batch(partition))

    @staticmethod
    def _accepts(batch: Batch, size: int) -> bool:
        return batch.size + size <= batch.capacity and time.monotonic() < batch.created + _FILL_SECONDS

    def _append(self, batch: Batch) -> Batch:
        key = (batch.partition, batch.is_numbered)
        lane = self._lanes.get(key) or self._lanes.setdefault(key, Lane(batch.partition, self._numbering))
        lane.batches.append(batch)
        if not lane.is_waiting:
            self._ready[lane] = None
        return batch

    def dispatch(self) -> None:
        """Sends the oldest batches of each ready lane, as far as the owners have calls to spare."""
        latest: dict[Target | str, Call] = {}
        for lane in list(self._ready):
            target = self._routes.owner(lane.partition)
            owner = target or self._routes.name(lane.partition)
            if owner not in latest or not latest[owner].fits(lane.batches[0]):
                if self._calls[owner] >= _CALLS_PER_OWNER:
                    continue
                latest[owner] = self._call_type(self._routes.queue, target)
                self._launch(latest[owner], owner, [])
            call = latest[owner]
            oldest = itertools.islice(lane.batches, 1 if lane.batches[0].is_numbered else _MAX_UNNUMBERED)
            for batch in itertools.takewhile(call.fits, oldest):
                call.add(batch, lane.numbering)
                self._flights[call].lanes.append(lane)
            del self._ready[lane]
            lane.is_waiting = True

    def _launch(self, call: Call, owner: Target | str, lanes: list[Lane]) -> None:
        """The call starts in the next turn of the event loop, so it can still be filled."""
        self._calls[owner] += 1
        self._flights[call] = _Flight(owner, lanes, self._spawn(self._publish(call, lanes)))

    def _spawn(self, job: _runtime.Job[None]) -> asyncio.Task[None]:
        task = _runtime.spawn(job, self.abort)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def abort(self, error: Error) -> None:
        """Fails every unfinished batch. Later batches get a new producer id."""
        for task in self._tasks:
            task.cancel()
        for call in self._flights:
            for batch in call.batches:
                batch.maybe_stored = True
        for lane in self._lanes.values():
            while lane.batches:
                self._fail(lane, lane.batches[0], error)
        self._start_afresh()

    async def _publish(self, call: Call, lanes: list[Lane]) -> None:
        patience = max((lane.patience for lane in set(lanes)), key=lambda each: each.seconds)
        patience.repeatable_until = min(batch.created for batch in call.batches) + self._retry_for
        self._routes.note_sent(call, lanes[0].partition)
        try:
            results = await call.send(self._routes.brokers, patience, self._routes.may_share)
        finally:
            self._routes.note_ended(call)
        # Before Python 3.12, `asyncio.wait_for` can swallow the cancellation of a call that was given up.
        if call in self._flights:
            self._conclude(call, results)

    def _conclude(self, call: Call, results: Sequence[Result]) -> None:
        owner, lanes, _ = self._flights[call]
        setbacks: dict[Lane, Error] = {}
        for lane, batch, result in zip(lanes, call.batches, results, strict=True):
            if not isinstance(result, Error):
                self._stored(lane, batch, result)
            elif self._refused(call, lane, batch, result):
                setbacks.setdefault(lane, result)
        del self._flights[call]
        self._calls[owner] -= 1
        for lane in dict.fromkeys(lanes):
            if lane in setbacks:
                self._spawn(self._retry(call, lane, setbacks[lane]))
            else:
                self._resume(lane)
        self.dispatch()

    def _stored(self, lane: Lane, batch: Batch, result: _decode.Published) -> None:
        self._routes.note_stored(result)
        if lane.is_failing:
            lane.forget_failures()
        senders = batch.senders[batch.sent]
        self._advance(lane, batch, senders, result, 2 * len(senders))

    def _refused(self, call: Call, lane: Lane, batch: Batch, error: Error) -> bool:
        """Fails or splits the batch, or returns True to repeat it."""
        batch.maybe_stored |= error.maybe_stored
        batch.is_probe_uncertain |= batch.sent is not batch.part and error.maybe_stored
        if self._routes.should_retry(call.target, error):
            lane.is_failing = True
            error.retryable = True
            self._routes.note_down(batch.partition)
            return True
        if batch.maybe_stored and has_code(error, ErrorCode.TOO_LARGE):
            self._probe(lane, batch, error)
        elif batch.maybe_stored or not has_code(error, ErrorCode.NO_SPACE, *self._refusals_of_one):
            self._fail(lane, batch, error)
        elif (count := len(batch.messages[batch.part])) > 1:
            # Only the broker knows its limits. Halving finds a part that fits, or the message that exceeds them.
            batch.start_part(slice(batch.part.start, batch.part.start + count // 2))
        else:
            self._fail(lane, batch, error, 1 if has_code(error, *self._refusals_of_one) else None)
        return False

    def _probe(self, lane: Lane, batch: Batch, error: Error) -> None:
        """Handles a part that is too large, but that a broker with a higher limit may have stored. Halving it could store it twice.

        Its first message is sent alone with the same number. A broker refuses a known number with another count, so a success proves
        that the rest is not stored.
        """
        senders = batch.senders[batch.part]
        if len(senders) == 1 or batch.is_probe_uncertain:
            self._fail(lane, batch, error, len(senders))
            return
        if batch.sent is not batch.part:
            batch.part = slice(batch.part.start + 1, batch.part.stop)
            self._on_result(batch, senders[:1], copy_error(error, maybe_stored=True))
        batch.sent = slice(batch.part.start, batch.part.start + 1)

    async def _retry(self, call: Call, lane: Lane, error: Error) -> None:
        await self._prepare_retry(call, lane, error)
        self._resume(lane)
        self.dispatch()

    async def _prepare_retry(self, call: Call, lane: Lane, error: Error) -> None:
        """Gives up what has no time left, and pauses."""
        # A batch that has not reached the owner gets its attempt through the configured brokers, however late it is.
        is_rerouted = call.target is not None and self._routes.owner(lane.partition) is None and not lane.batches[0].maybe_stored
        while not is_rerouted and lane.batches and time.monotonic() >= lane.batches[0].created + self._retry_for:
            self._fail(lane, lane.batches[0], error)
        await asyncio.sleep(next(lane.backoffs))

    def _fail(self, lane: Lane, batch: Batch, cause: Error, count: int | None = None) -> None:
        """Fails the batch's next `count` messages, or all that have no result."""
        self._advance(lane, batch, batch.senders[batch.part.start :][:count], copy_error(cause, batch.maybe_stored), 1)

    def _advance(self, lane: Lane, batch: Batch, senders: list[Any], result: Result, next_limit: int) -> None:
        finished = batch.part.start + len(senders)
        if finished < len(batch.messages):
            batch.start_part(slice(finished, finished + next_limit))
        else:
            lane.batches.remove(batch)
            batch.clear()
        self._on_result(batch, senders, result)

    def _resume(self, lane: Lane) -> None:
        lane.is_waiting = False
        if lane.batches:
            self._ready[lane] = None


def copy_error(original: Error, maybe_stored: bool) -> Error:
    error = copy.copy(original)
    error.__cause__ = original.__cause__
    error.maybe_stored = maybe_stored
    return error
