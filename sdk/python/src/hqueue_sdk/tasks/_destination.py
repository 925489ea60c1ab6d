"""Hands jobs from the application's threads to the publisher of their queue, and waits for the results.

One of the blocking callers makes the first try for all of them, which costs less than the way through the I/O thread. The publisher
handles anything but a prompt success. There is no lock, so a signal handler can enqueue even if it has interrupted an enqueue.
"""

import asyncio
import contextlib
import functools
import itertools
from collections import deque
from queue import Empty, SimpleQueue

from .. import _declare, _put, _runtime
from .._brokers import Brokers
from .._delivery import Batch
from .._message import Receipt
from .._publish_call import Numbering
from .._routes import Routes, new_turns
from .._threads import Action, Waiter
from ._entry import MAX_JOBS, Caller, Entry, wake_callers
from ._job_publisher import JobCall, JobPublisher
from ._request import Request

MIN_TIMEOUT_SECONDS = 1
"""A healthy broker needs time to sync a put, even if the application wants no retries."""
TURN_SECONDS = 0.05
"""How long jobs wait for the first try before theirs. A sync takes less, so that one is probably waiting for a partition that is down."""
_IGNORE_EMPTY = contextlib.suppress(Empty, IndexError)


class Destination(_runtime.ForkAware):
    def __init__(self, brokers: Brokers, queue: str, spec: _declare.Spec, retry_for: float) -> None:
        self.brokers = brokers
        self.retry_for = retry_for
        self.time_limit = max(retry_for, MIN_TIMEOUT_SECONDS) if retry_for else brokers.timeout
        """After this time, even a try that is in progress is given up."""
        self.queue = queue
        self.declaration = _declare.Declaration(brokers, spec)
        super().__init__()

    def _reset(self) -> None:
        self._routes = Routes(self.brokers, self.queue, 1, is_pooled=True)
        self.publisher = JobPublisher(self._routes, self.declaration, self.retry_for, self.time_limit)
        self._first_turns = new_turns()
        """The publisher places a job again if its first try is not sent. With shared turns, such jobs would skip every other partition."""
        self._waiting: deque[Caller] = deque()
        self._latest: JobCall | None = None
        self._waking: asyncio.AbstractEventLoop | None = None

    def submit(self, caller: Caller, wake: Action) -> None:
        caller.wake = wake
        self.publisher.inbox.append(caller)
        self.publisher.wake()

    def put(self, request: Request) -> Receipt:
        _runtime.check_can_wait()
        entry = Entry(request)
        caller = Caller([entry])
        try:
            if _put.can_borrow():
                self._lead_or_follow(caller, entry)
            else:
                waiter = Waiter()
                self.submit(caller, waiter.wake)
                waiter.wait()
        finally:
            caller.has_left = True
        return entry.result()

    async def aput(self, request: Request) -> Receipt:
        _runtime.notice_fork()
        running = asyncio.get_running_loop()
        entry = Entry(request)
        caller = Caller([entry])
        caller.future = running.create_future()
        try:
            self.publisher.inbox.append(caller)
            if self._waking is not running:
                # The coroutines that are ready to run can still join.
                running.call_soon(self._wake)
                self._waking = running
            await caller.future
        finally:
            caller.has_left = True
        return entry.result()

    def _wake(self) -> None:
        self._waking = None
        self.publisher.wake()

    def _lead_or_follow(self, caller: Caller, entry: Entry) -> None:
        wakeups: SimpleQueue[None] = SimpleQueue()
        caller.wake = functools.partial(wakeups.put, None)
        self._waiting.append(caller)
        if self._latest is not None:
            with _IGNORE_EMPTY:
                wakeups.get(timeout=TURN_SECONDS)
        while self._waiting and not caller.has_leader:
            self._lead(caller)
        while entry.outcome is None:
            wakeups.get()

    def _lead(self, own: Caller) -> None:
        try:
            numbering = self.publisher.numberings.pop()
        except IndexError:
            numbering = Numbering()
        callers: list[Caller] = []
        call = JobCall(self.queue)
        try:
            self._latest = call
            # No Python code runs during the move, so no job is lost if a signal handler raises. Another thread may take some of them.
            with _IGNORE_EMPTY:
                callers.extend(map(deque.popleft, itertools.repeat(self._waiting, min(len(self._waiting), MAX_JOBS))))
            for caller in callers:
                caller.has_leader = True
            if not callers or (self._fill(call, callers, numbering) and self._try(call)):
                self.publisher.numberings.append(numbering)
                wake_callers(callers)
            else:
                _runtime.loop().post(functools.partial(self.publisher.adopt, callers, call, numbering))
        except BaseException:
            own.has_left = True
            _runtime.call_soon(functools.partial(self.publisher.adopt, callers, call, numbering, is_interrupted=True))
            raise
        finally:
            if self._latest is call:
                self._latest = None
                if self._waiting:
                    with _IGNORE_EMPTY:
                        wake_callers([self._waiting[0]])

    def _fill(self, call: JobCall, callers: list[Caller], numbering: Numbering) -> bool:
        """Returns whether the jobs fit into one call for an owner that is up."""
        routes = self._routes
        if routes.needs_lookup():
            return False
        anywhere = routes.choose_partition(self._first_turns)
        batches: dict[Entry | int, Batch] = {}
        for caller in callers:
            [entry] = caller.entries
            if caller.has_left or (entry.needs_count and routes.needs_recount):
                return False
            partition = anywhere if entry.hash is None else entry.hash % routes.partitions
            if entry.fields or partition not in batches:
                batches[entry if entry.fields else partition] = entry.own_batch(partition)
            else:
                entry.join(batches[partition])
        for batch in batches.values():
            call.add(batch, numbering)
        has_one_owner = len(batches) == 1 or len({routes.name(batch.partition) for batch in call.batches}) == 1
        return call.room >= 0 and has_one_owner and routes.seems_up(partition)

    def _try(self, call: JobCall) -> bool:
        if (results := call.send_here(self.brokers)) is None:
            return False
        for batch, result in zip(call.batches, results, strict=True):
            self._routes.note_count(result.partitions)
            for index, entry in enumerate(batch.senders):
                entry.finish(result, index)
        return True
