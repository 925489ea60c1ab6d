"""A pull consumer, with one fetch in flight per partition."""

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from . import _decode, _encode, _fields, _runtime
from ._client import BaseQueue
from ._connection import Connection
from ._encode import I16, I32, I64
from ._errors import ClosedError, Error, NetworkError, is_transient
from ._filter import Filter
from ._message import Data, Message, MessageId, Position
from ._registration import Registration
from ._scanner import Reader

_MAX_FETCHES = 32
_MAX_RETRIES = 4
"""Fetches in flight for partitions that are failing, which must leave room for the others."""
_FETCH_MESSAGES = 1000
_LONG_POLL_SECONDS = 5.0
_SHARED_POLL_SECONDS = 0.1
"""With more partitions than fetches, they take turns."""
_RECOUNT_SECONDS = 1.0
_RECOUNT_TIMEOUT_SECONDS = 5.0
_BUDGET_BYTES = 32 << 20
"""Limits the replies that are arriving or wait for the application. Small ones are not counted."""
_SMALL_REPLY_BYTES = 64 << 10
_FIRST_REPLY_BYTES = 4 << 20


@dataclass
class _Cursor:
    partition: int
    next: MessageId | None = None
    """Where the next fetch starts. None: at the checkpoint."""
    committed: MessageId | None = None
    uncommitted: MessageId | None = None
    """Just after what the application has been given, if that is beyond `committed`."""
    is_caught_up: bool = False
    asked_at: float = 0.0
    """When the latest fetch was started."""
    reply_bytes: int = _FIRST_REPLY_BYTES
    """The share of the budget that a fetch takes. Until its reply begins, this is the size of the previous one."""
    failing_since: float | None = None
    retry_at: float = 0.0


class BasePuller(Reader, _runtime.ForkAware):
    name: str = ""
    damaged: int = 0
    """How many messages were skipped because they are damaged on the broker's disk. Each case is also logged."""

    def __init__(
        self,
        queue: BaseQueue,
        name: str,
        *,
        topics: Data | Iterable[Data] = (),
        topic_prefixes: Data | Iterable[Data] = (),
        match: Mapping[str, Data] | None = None,
        partitions: Iterable[int] = (),
        start: Position | None = None,
        idle_timeout: float | None = None,
    ) -> None:
        self.name = name
        self._queue = queue
        self._brokers = queue._brokers
        self._partitions = list(partitions)
        self._reads_all = not self._partitions
        self._filter = Filter(topics, topic_prefixes, match)
        self._registration = Registration(queue.name, name, self._filter, self._partitions, start, {})
        self._created_ms: int | None = None
        self._idle_timeout = idle_timeout
        self._is_closed = False
        super().__init__()

    def _reset(self) -> None:
        self._lock = asyncio.Lock()
        self._buffer = deque()
        self._start_at_checkpoints()

    def _start_at_checkpoints(self) -> None:
        self._current: _Cursor | None = None
        """The partition of the buffer."""
        self._cursors = [_Cursor(partition) for partition in self._partitions]
        self._due = deque(self._cursors)
        self._failing: deque[_Cursor] = deque()
        self._fetches: dict[asyncio.Task[_decode.Fetched | None], tuple[_Cursor, MessageId | None]] = {}
        self._recount: asyncio.Task[None] | None = None

    async def _open(self) -> None:
        await self._join_queue()
        self._queue._client._pullers.add(self)

    async def _join_queue(self) -> bool:
        """Starts reading the queue that has the name now. Returns False if that is the one that is being read."""
        identity, owners = await self._brokers.locate(self._queue.name)
        is_first = self._created_ms is None
        if not is_first and identity.created_ms in (None, self._created_ms):
            return False
        brokers, registration = self._brokers, self._registration
        await brokers.retrying(lambda: brokers.use(lambda each: registration.add_subscriber(each, not is_first, brokers.timeout)))
        if not is_first:
            _runtime.log(logging.WARNING, "queue %r was created again, and %r continues in the new one", self._queue.name, self.name)
        self._created_ms = identity.created_ms
        if self._reads_all:
            self._partitions = list(range(len(owners)))
        self._cancel_all()
        self._start_at_checkpoints()
        return True

    def _take(self) -> Message:
        message, cursor = self._buffer.popleft(), self._current
        if cursor is not None:
            cursor.uncommitted = message.id.successor() if self._buffer else cursor.next
        return message

    async def _fill(self) -> bool:
        async with self._lock:
            started = time.monotonic()
            deadline = None if self._idle_timeout is None else started + self._idle_timeout
            while not self._buffer and not self._is_closed:
                self._start_fetches(started)
                if self._reads_all and (self._recount is None or self._recount.done()):
                    self._recount = _runtime.spawn(self._recount_later())
                # The timeout cannot end the iteration while a partition may have a backlog.
                timeout = None
                if deadline is not None and all(cursor.is_caught_up and self._is_watched(cursor, started) for cursor in self._cursors):
                    timeout = max(0, deadline - time.monotonic())
                tasks = [*self._fetches, self._recount] if self._recount else [*self._fetches]
                done, _ = await asyncio.wait(tasks, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                if not done and not (self._reads_all and await self._add_new_partitions()):
                    break
                if oldest := next((task for task in self._fetches if task in done), None):
                    cursor, committed_before = self._fetches.pop(oldest)
                    try:
                        self._accept(cursor, committed_before, oldest.result())
                    except Exception as error:  # noqa: BLE001 - the partition is queued again before the error is raised
                        await self._recover(cursor, error, started)
            return bool(self._buffer)

    def _start_fetches(self, since: float) -> None:
        retries = sum(cursor.failing_since is not None for cursor, _ in self._fetches.values())
        while len(self._fetches) < _MAX_FETCHES:
            if self._failing and retries < _MAX_RETRIES:
                cursor = self._failing.popleft()
                retries += 1
            elif self._due and self._due[0].reply_bytes <= max(0, self._spare_bytes()):
                cursor = self._due.popleft()
            else:
                return
            cursor.is_caught_up = cursor.is_caught_up and self._is_watched(cursor, since)
            cursor.asked_at = time.monotonic()
            self._fetches[_runtime.spawn(self._fetch(cursor))] = (cursor, cursor.committed)

    async def _recover(self, cursor: _Cursor, error: Exception, waiting_since: float) -> None:
        """Schedules another fetch. A transient error is raised only after no partition has had a message for the client's timeout."""
        now = time.monotonic()
        cursor.failing_since = cursor.failing_since or now
        cursor.retry_at, cursor.reply_bytes = now + min(0.1 + now - cursor.failing_since, 1), 0
        self._failing.append(cursor)
        if not isinstance(error, Error):
            raise error
        if is_transient(error):
            if now >= max(cursor.failing_since, waiting_since) + self._brokers.timeout:
                raise error
        elif not await self._join_queue():
            raise error

    def _spare_bytes(self) -> int:
        return _BUDGET_BYTES - sum(cursor.reply_bytes for cursor, _ in self._fetches.values())

    def _is_watched(self, cursor: _Cursor, since: float) -> bool:
        """A partition that takes turns may have got messages while it waited for its turn."""
        return len(self._cursors) <= _MAX_FETCHES or cursor.asked_at >= since

    async def _recount_later(self) -> None:
        await asyncio.sleep(_RECOUNT_SECONDS)
        await self._add_new_partitions()

    async def _add_new_partitions(self) -> bool:
        """Returns whether the queue has grown."""
        known = len(self._partitions)
        # A lasting error also fails the fetches, which report it.
        with contextlib.suppress(Error, asyncio.TimeoutError):
            owners = await asyncio.wait_for(self._brokers.owners(self._queue.name), _RECOUNT_TIMEOUT_SECONDS)
            for partition in range(len(self._partitions), len(owners)):
                self._partitions.append(partition)
                self._cursors.append(_Cursor(partition))
                self._due.append(self._cursors[-1])
        return len(self._partitions) > known

    async def _fetch(self, cursor: _Cursor) -> _decode.Fetched | None:
        """Returns None if the reply exceeded the budget. A request cannot limit its bytes, so it is repeated when there is room."""
        wait = 0.0
        if cursor.failing_since is not None:
            await asyncio.sleep(cursor.retry_at - time.monotonic())
        elif cursor.is_caught_up:
            wait = _LONG_POLL_SECONDS if len(self._cursors) <= _MAX_FETCHES else _SHARED_POLL_SECONDS
        what = _encode.nested(
            _fields.FETCH_ARGS_WHAT,
            _encode.string(_fields.FETCH_POSITION, cursor.next and str(cursor.next)),
            _encode.string(_fields.FETCH_SUBSCRIBER, self.name),
            _encode.number(_fields.FETCH_MAX_MESSAGES, I32, _FETCH_MESSAGES),
            _encode.number(_fields.FETCH_WAIT_MS, I64, round(wait * 1000)),
            _encode.topics(_fields.FETCH_TOPICS, self._filter.topics),
            _encode.message_id(_fields.FETCH_COMMITTED_ID, cursor.committed),
            self._filter.conditions(_fields.FETCH_FILTER),
        )
        arguments = (
            _encode.string(_fields.FETCH_ARGS_QUEUE_NAME, self._queue.name),
            _encode.number(_fields.FETCH_ARGS_PARTITION_ID, I16, cursor.partition),
            what,
        )
        method, fits = self._filter.method("fetch"), True

        def admit(size: int) -> bool:
            nonlocal fits
            size = 0 if size <= _SMALL_REPLY_BYTES else min(size, _BUDGET_BYTES)
            fits = size <= cursor.reply_bytes or size - cursor.reply_bytes <= self._spare_bytes()
            cursor.reply_bytes = size
            return fits

        async def call(connection: Connection) -> _decode.Fetched | None:
            connection.admit, timeout = admit, self._brokers.timeout + wait
            try:
                fetched: _decode.Fetched = await connection.call(method, _decode.struct(_decode.Fetched), arguments, timeout)
            except NetworkError:
                if fits:
                    raise
                return None
            return fetched

        return await self._brokers.use(call)

    def _accept(self, cursor: _Cursor, committed_before: MessageId | None, fetched: _decode.Fetched | None) -> None:
        cursor.failing_since = None
        self._due.append(cursor)
        if fetched is None:
            cursor.is_caught_up = False
            return
        committed = fetched.committed.public()
        if committed_before is None or committed < committed_before:
            # The first fetch, or the first after a seek back.
            cursor.committed, cursor.uncommitted = committed, None
        cursor.next, cursor.is_caught_up = fetched.next.public(), not fetched.messages
        if fetched.damaged:
            self.damaged += fetched.damaged
            text = "skipped %d damaged messages in partition %d of %r"
            _runtime.log(logging.ERROR, text, fetched.damaged, cursor.partition, self._queue.name)
        if fetched.messages:
            self._current = cursor
            self._buffer.extend(fetched.messages)
        elif cursor.next != cursor.committed:
            cursor.uncommitted = cursor.next

    async def _commit(self) -> bool:
        if self._is_closed:
            raise ClosedError("the pull iterator is closed")
        return all(await asyncio.gather(*(self._commit_one(cursor) for cursor in self._cursors if cursor.uncommitted)))

    async def _commit_one(self, cursor: _Cursor) -> bool:
        position = cursor.uncommitted
        arguments = (
            _encode.string(_fields.COMMIT_FETCHED_ARGS_QUEUE_NAME, self._queue.name),
            _encode.string(_fields.COMMIT_FETCHED_ARGS_SUBSCRIBER, self.name),
            _encode.number(_fields.COMMIT_FETCHED_ARGS_PARTITION_ID, I16, cursor.partition),
            _encode.message_id(_fields.COMMIT_FETCHED_ARGS_NEXT_ID, position),
            _encode.message_id(_fields.COMMIT_FETCHED_ARGS_COMMITTED_ID, cursor.committed),
        )
        if await self._brokers.call_with_retries("commitFetched", _decode.BOOL, *arguments):
            cursor.committed = position
            if cursor.uncommitted == position:
                cursor.uncommitted = None
            return True
        cursor.next = cursor.committed = cursor.uncommitted = None
        cursor.is_caught_up = False
        if self._current is cursor:
            self._buffer.clear()
        for task in [task for task, (fetching, _) in self._fetches.items() if fetching is cursor]:
            self._cancel(task)
            self._due.append(cursor)
        return False

    def _cancel(self, task: asyncio.Task[_decode.Fetched | None]) -> None:
        del self._fetches[task]
        task.cancel()

    async def _close(self, timeout: float | None = None) -> None:
        """Ends the iteration, without committing."""
        self._is_closed = True
        self._buffer.clear()
        self._cancel_all()

    def _cancel_all(self) -> None:
        if self._recount is not None:
            self._recount.cancel()
        for task in list(self._fetches):
            self._cancel(task)
