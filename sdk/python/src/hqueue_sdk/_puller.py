"""A pull consumer, with one fetch in flight per partition."""

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from . import _decode, _encode, _runtime
from ._client import BaseQueue
from ._encode import I16, I32, I64, MAP, STRING
from ._errors import BrokerError, ClosedError, Error, ErrorCode
from ._message import Data, Message, MessageId, Position, position_text
from ._scanner import Reader

_MAX_FETCHES = 32
_FETCH_MESSAGES = 1000
_LONG_POLL_SECONDS = 5.0
_SHARED_POLL_SECONDS = 0.1
"""With more partitions than fetches, they take turns."""
_RECOUNT_SECONDS = 1.0
_RECOUNT_TIMEOUT_SECONDS = 5.0
_NO_OPTIONS = bytes([MAP, 0, 6, STRING, STRING, 0, 0, 0, 0])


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


class BasePuller(Reader, _runtime.ForkAware):
    def __init__(
        self,
        queue: BaseQueue,
        name: str,
        *,
        topics: Data | Iterable[Data] = (),
        partitions: Iterable[int] = (),
        start: Position = "latest",
        idle_timeout: float | None = None,
    ) -> None:
        """Iterates over the messages after the checkpoints of the subscriber `name`, which is created at `start` if it is new.

        Only `commit` moves the checkpoints. With `idle_timeout`, the iteration ends once no message has come for that many seconds.
        Without `partitions`, it also reads those that are added to the queue later.
        """
        self.name = name
        self.damaged = 0
        """How many messages were skipped because they are damaged on the broker's disk. Each case is also logged."""
        self._queue = queue
        self._brokers = queue._brokers
        self._partitions = list(partitions)
        self._reads_all = not self._partitions
        self._topics = [topics] if isinstance(topics, str | bytes) else list(topics)
        self._start = position_text(start)
        self._idle_timeout = idle_timeout
        self._is_closed = False
        super().__init__()

    def _reset(self) -> None:
        self._lock = asyncio.Lock()
        self._buffer = deque()
        self._current: _Cursor | None = None
        """The partition of the buffer."""
        self._cursors = [_Cursor(partition) for partition in self._partitions]
        self._due = deque(self._cursors)
        self._fetches: dict[asyncio.Task[_decode.Fetched], tuple[_Cursor, MessageId | None]] = {}
        self._recount: asyncio.Task[None] | None = None

    async def _open(self) -> None:
        spec = _encode.nested(
            2,
            _encode.string(1, self.name),
            _encode.sequence(2, STRING, []),
            _encode.topics(3, self._topics),
            _encode.partitions(4, self._partitions),
            _encode.string(5, self._start),
            _NO_OPTIONS,
        )
        try:
            await self._brokers.call_with_retries("addSubscriber", _decode.VOID, _encode.string(1, self._queue.name), spec)
        except BrokerError as error:
            if error.code is not ErrorCode.EXISTS:
                raise
        self._partitions = self._partitions or list(range(len(await self._brokers.locations(self._queue.name))))
        self._reset()
        self._queue._client._consumers.add(self)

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
                while self._due and len(self._fetches) < _MAX_FETCHES:
                    cursor = self._due.popleft()
                    cursor.is_caught_up = cursor.is_caught_up and self._is_watched(cursor, started)
                    cursor.asked_at = time.monotonic()
                    fetch = _runtime.spawn(self._fetch(cursor))
                    # The application may stop at the first error, and asyncio would log the others as never retrieved.
                    fetch.add_done_callback(lambda task: task.cancelled() or task.exception())
                    self._fetches[fetch] = (cursor, cursor.committed)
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
                    self._accept(oldest)
            return bool(self._buffer)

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
            call = self._brokers.call("getQueueLocations", _decode.list_of(_decode.TEXT), _encode.string(1, self._queue.name))
            owners = await asyncio.wait_for(call, _RECOUNT_TIMEOUT_SECONDS)
            for partition in range(len(self._partitions), len(owners)):
                self._partitions.append(partition)
                self._cursors.append(_Cursor(partition))
                self._due.append(self._cursors[-1])
        return len(self._partitions) > known

    async def _fetch(self, cursor: _Cursor) -> _decode.Fetched:
        wait = 0.0
        if cursor.is_caught_up:
            wait = _LONG_POLL_SECONDS if len(self._cursors) <= _MAX_FETCHES else _SHARED_POLL_SECONDS
        what = _encode.nested(
            3,
            _encode.string(1, cursor.next and str(cursor.next)),
            _encode.string(2, self.name),
            _encode.number(3, I32, _FETCH_MESSAGES),
            _encode.number(4, I64, round(wait * 1000)),
            _encode.topics(5, self._topics),
            _encode.message_id(6, cursor.committed),
        )
        arguments = (_encode.string(1, self._queue.name), _encode.number(2, I16, cursor.partition), what)
        fetched: _decode.Fetched = await self._brokers.call_with_retries("fetch", _decode.struct(_decode.Fetched), *arguments, wait=wait)
        return fetched

    def _accept(self, task: asyncio.Task[_decode.Fetched]) -> None:
        cursor, committed_before = self._fetches.pop(task)
        self._due.append(cursor)
        fetched = task.result()
        committed = fetched.committed.public()
        if committed_before is None or committed < committed_before:
            # The first fetch, or the first after a seek back.
            cursor.committed, cursor.uncommitted = committed, None
        cursor.next, cursor.is_caught_up = fetched.next.public(), not fetched.messages
        if fetched.damaged:
            self.damaged += fetched.damaged
            _runtime.log.error("skipped %d damaged messages in partition %d of %r", fetched.damaged, cursor.partition, self._queue.name)
        if fetched.messages:
            self._current = cursor
            self._buffer.extend(fetched.messages)
        elif cursor.next != cursor.committed:
            cursor.uncommitted = cursor.next

    async def _commit(self) -> bool:
        """Durably marks every message returned so far as consumed.

        Returns False if a seek has moved the subscriber back. The iteration then continues from there.
        """
        if self._is_closed:
            raise ClosedError("the pull iterator is closed")
        return all(await asyncio.gather(*(self._commit_one(cursor) for cursor in self._cursors if cursor.uncommitted)))

    async def _commit_one(self, cursor: _Cursor) -> bool:
        position = cursor.uncommitted
        arguments = (
            _encode.string(1, self._queue.name),
            _encode.string(2, self.name),
            _encode.number(3, I16, cursor.partition),
            _encode.message_id(4, position),
            _encode.message_id(5, cursor.committed),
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

    def _cancel(self, task: asyncio.Task[_decode.Fetched]) -> None:
        del self._fetches[task]
        task.cancel()

    async def _close(self) -> None:
        """Ends the iteration, without committing."""
        self._is_closed = True
        self._buffer.clear()
        if self._recount is not None:
            self._recount.cancel()
        for task in list(self._fetches):
            self._cancel(task)
