"""What jobs add to a producer's publisher: a job has its own deadline, can be withdrawn, and can move until it may be stored.

Everything here runs on the I/O thread.
"""

import asyncio
import itertools
import time
from collections import deque
from collections.abc import Iterable

from .. import _put, _runtime
from .._declare import Declaration
from .._delivery import Batch
from .._errors import Error, ErrorCode, NetworkError, has_code, is_transient
from .._publish_call import Call, Numbering, Result
from .._publisher import Lane, Publisher, copy_error
from .._routes import Routes
from .._silence import Patience
from .._waiting import within
from ._entry import MAX_BYTES, Caller, Entry, not_sent, wake_callers


class _WithdrawnError(Error):
    """The call was not written, because a caller has left."""


class JobCall(Call):
    room = MAX_BYTES

    @property
    def is_single(self) -> bool:
        return len(self.batches) == 1

    def check_wanted(self) -> None:
        for batch in self.batches:
            withdrawn = map(Entry.is_withdrawn, batch.senders[batch.part])
            if all(withdrawn) if batch.maybe_stored else any(withdrawn):
                raise _WithdrawnError


class JobPublisher(Publisher):
    _call_type = JobCall
    _refusals_of_one = (ErrorCode.TOO_LARGE, ErrorCode.NO_SPACE, ErrorCode.INVALID)

    def __init__(self, routes: Routes, declaration: Declaration, retry_for: float, time_limit: float) -> None:
        super().__init__(routes, retry_for, lambda _, entries, result: self._finish(entries, result))
        self.inbox: deque[Caller] = deque()
        """Any thread can append to this, and then calls `wake`."""
        self.numberings: deque[Numbering] = deque()
        """Those that are free for a first try. They are reused, because the broker keeps an entry for each one that it sees."""
        self._adopted: dict[Numbering, list[Lane]] = {}
        self._declaration = declaration
        self._time_limit = time_limit
        self._callers: dict[Caller, None] = {}
        """Those that have unfinished jobs, oldest first."""
        self._answered: list[Caller] = []
        self._unplaced: list[Entry] = []
        self._lookup: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    def wake(self) -> None:
        """This runs on an application's thread."""
        if self.inbox:
            _runtime.loop().post(self._collect)

    def _collect(self) -> None:
        if not self.inbox:
            return
        for _ in range(len(self.inbox)):
            caller = self.inbox.popleft()
            self._callers[caller] = None
            self._unplaced += caller.entries
        self._watch_deadlines()
        try:
            self.dispatch()
        except Exception as error:  # noqa: BLE001 - it fails the jobs
            self.abort(_runtime.died(error))

    def adopt(self, callers: list[Caller], call: Call, numbering: Numbering, *, is_interrupted: bool = False) -> None:
        """Continues wherever a first try on an application's thread has stopped. It empties `callers`, so a second call does nothing."""
        waiting = [caller for caller in callers if caller.entries and caller.entries[0].outcome is None]
        if is_interrupted and callers:
            wake_callers(callers)
            _put.abandon(self._routes.brokers.loans, call.loans)
            for batch in call.batches:
                batch.maybe_stored = call.maybe_stored
        callers.clear()
        if not waiting:
            return
        if not call.maybe_stored:
            self.numberings.append(numbering)
            self.inbox += waiting
            self._collect()
            return
        lanes = [Lane(batch.partition, numbering, [batch]) for batch in call.batches]
        self._adopted[numbering] = lanes
        self._launch(call, self._routes.name(lanes[0].partition), lanes)
        self._callers.update(dict.fromkeys(waiting))
        # Younger callers may be ahead of these, so they need their own timer.
        _runtime.loop().call_at(waiting[-1].started + self._time_limit, self._time_out, waiting)

    def dispatch(self) -> None:
        for numbering, lanes in list(self._adopted.items()):
            if not any(lane.batches for lane in lanes):
                del self._adopted[numbering]
                self.numberings.append(numbering)
        if self._unplaced and self._lookup is None:
            if self._routes.needs_lookup() or (self._routes.needs_recount and any(entry.needs_count for entry in self._unplaced)):
                self._lookup = self._spawn(self._look_up())
            else:
                self._place()
        super().dispatch()
        self._answer()

    def abort(self, error: Error) -> None:
        self._give_up([entry for caller in self._callers for entry in caller.entries], error)
        self._unplaced = []
        self._adopted = {}
        self._lookup = None
        super().abort(error)

    def timed_out(self) -> Error:
        return NetworkError(f"{self._routes.brokers.preferred}: no reply within {self._time_limit:g} s")

    async def _look_up(self) -> None:
        patience = Patience()
        for pause in _runtime.backoffs():
            patience.repeatable_until = time.monotonic() + self._retry_for
            try:
                if not await within(self._time_limit, self._count_or_create(patience)):
                    raise self.timed_out()
                break
            except Error as error:
                self._note_error(self._unplaced, error)
            self._unplaced = [entry for entry in self._unplaced if entry.outcome is None]
            if not self._unplaced:
                break
            await asyncio.sleep(pause)
        self._lookup = None
        self._place()
        self.dispatch()

    async def _count_or_create(self, patience: Patience) -> None:
        if self._declaration.is_due:
            await self._declaration.send()
        try:
            await self._routes.count(patience)
        except Error as error:
            if not has_code(error, ErrorCode.NOT_FOUND):
                raise
            await self._declaration.send()
            await self._routes.count(patience)

    def _take_placeable(self) -> list[Entry]:
        """A job with an idempotency key is in another lane than one without, so each waits for earlier jobs of its key of the other kind."""
        entries = self._unplaced
        self._unplaced = []
        lanes = [lane for lane in self._lanes.values() if lane.batches]
        if all(lane.batches[0].is_numbered for lane in lanes) and not any(entry.is_idempotent for entry in entries):
            return entries
        placed = (entry for lane in lanes for batch in lane.batches for entry in batch.senders)
        is_idempotent = {entry.order: entry.is_idempotent for entry in placed if entry.outcome is None}
        held: set[int | None] = set()
        placeable = []
        for entry in entries:
            is_ordered = entry.order is not None and not entry.is_withdrawn()
            if is_ordered and (entry.order in held or is_idempotent.setdefault(entry.order, entry.is_idempotent) != entry.is_idempotent):
                held.add(entry.order)
                self._unplaced.append(entry)
            else:
                placeable.append(entry)
        return placeable

    def _place(self) -> None:
        """This is the hot path of the I/O thread."""
        entries = self._take_placeable()
        count = self._routes.partitions
        filling: dict[int | None, Batch] = {}
        anywhere = None
        for entry in entries:
            partition = None if entry.hash is None else entry.hash % count
            if entry.is_withdrawn():
                self._finish([entry], not_sent())
            elif entry.fields:
                if partition is None:
                    anywhere = self._routes.choose_partition() if anywhere is None else anywhere
                    partition = anywhere
                self._append(entry.own_batch(partition))
            else:
                batch = filling.get(partition)
                if batch is None or batch.size + entry.size > batch.capacity:
                    batch = self.batch_for(partition, entry.size)
                    filling[partition] = batch
                entry.join(batch)

    def _refused(self, call: Call, lane: Lane, batch: Batch, error: Error) -> bool:
        first = batch.senders[batch.part.start]
        if isinstance(error, _WithdrawnError):
            return True
        if call.error and not call.is_single and has_code(error, ErrorCode.TOO_LARGE):
            batch.can_share_call = False
            return False
        if not first.is_rechecked and (has_code(error, ErrorCode.NOT_FOUND) or (has_code(error, ErrorCode.INVALID) and not first.is_idempotent)):
            # The queue may have been dropped, or created again with fewer partitions.
            self._routes.expire()
            self._lookup = self._lookup or self._spawn(self._look_up())
            for entry in batch.senders:
                entry.is_rechecked = True
            return True
        if error.retryable:
            self._routes.note_down(batch.partition)
        return super()._refused(call, lane, batch, error)

    async def _prepare_retry(self, call: Call, lane: Lane, error: Error) -> None:
        if is_transient(error):
            entries = [entry for batch in call.batches if batch in lane.batches for entry in batch.senders]
            self._note_error(entries, error)
            if any(entry.outcome is None for entry in entries):
                await asyncio.sleep(next(lane.backoffs))
            else:
                lane.forget_failures()
        elif self._lookup is not None:
            await asyncio.wait([self._lookup])
        self._take_back(lane)

    def _take_back(self, lane: Lane) -> None:
        """Places the lane's jobs again. A part that may be stored stays while anyone waits for it, because a repeat must not differ."""
        taken: list[Entry] = []
        staying: list[Batch] = []
        # A job must not end up behind a later one of its key, so it stays if that one does.
        pinned = {entry.hash for batch in lane.batches if batch.maybe_stored and not batch.is_numbered for entry in batch.senders} - {None}
        for batch in lane.batches:
            part = batch.senders[batch.part]
            if (batch.maybe_stored or part[0].hash in pinned) and not all(entry.is_withdrawn() for entry in part):
                staying.append(batch)
                continue
            if batch.maybe_stored:
                self._finish(part, copy_error(part[0].last_error or not_sent(), maybe_stored=True))
            taken += batch.senders
            batch.clear()
        lane.batches = deque(staying)
        self._unplaced[:0] = [entry for entry in taken if entry.outcome is None]

    def _note_error(self, entries: list[Entry], error: Error) -> None:
        """Fails the jobs that get no further try."""
        for entry in entries:
            entry.last_error = error
        oldest = time.monotonic() - self._retry_for
        self._give_up([entry for entry in entries if entry.caller.started <= oldest or not is_transient(error)], error)

    def _watch_deadlines(self) -> None:
        """One timer serves all callers, because they have the same time limit."""
        if self._timer is None and self._callers:
            self._timer = _runtime.loop().call_at(next(iter(self._callers)).started + self._time_limit, self._on_deadline)

    def _on_deadline(self) -> None:
        oldest = time.monotonic() - self._time_limit
        self._timer = None
        try:
            self._time_out(list(itertools.takewhile(lambda caller: caller.started <= oldest, self._callers)))
        finally:
            self._watch_deadlines()

    def _time_out(self, callers: list[Caller]) -> None:
        """Also ends the calls for which nobody waits, so that a silent connection does not hold up later jobs."""
        self._give_up([entry for caller in callers for entry in caller.entries], self.timed_out())
        for call, flight in list(self._flights.items()):
            if all(entry.outcome is not None for batch in call.batches for entry in batch.senders[batch.part]):
                flight.task.cancel()
                _put.abandon(self._routes.brokers.loans, call.loans)
                self._conclude(call, [copy_error(self.timed_out(), call.maybe_stored)] * len(call.batches))

    def _give_up(self, entries: Iterable[Entry], default: Error) -> None:
        """Fails jobs wherever they are. Their batches drop them before the next try."""
        written = {batch for call in self._flights if call.maybe_stored for batch in call.batches}
        for entry in entries:
            batch = entry.batch
            maybe_stored = batch is not None and (batch.maybe_stored or batch in written) and entry in batch.senders[batch.part]
            self._finish([entry], copy_error(entry.last_error or default, maybe_stored))
        self._answer()

    def _finish(self, entries: list[Entry], result: Result) -> None:
        for index, entry in enumerate(entries):
            if entry.outcome is not None:
                continue
            caller = entry.caller
            if isinstance(result, Error):
                result = copy_error(result, result.maybe_stored)
                caller.has_failed = True
            entry.finish(result, index)
            if not caller.unfinished:
                del self._callers[caller]
                self._answered.append(caller)

    def _answer(self) -> None:
        if answered := self._answered:
            self._answered = []
            if any(caller.has_leader for caller in answered):
                self._routes.brokers.lend()
            wake_callers(answered)
