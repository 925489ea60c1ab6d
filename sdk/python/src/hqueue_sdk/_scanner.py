"""Reads stored messages, one partition after the other."""

import asyncio
import contextlib
from collections import deque
from collections.abc import Iterable, Mapping

from . import _decode, _encode, _fields, _runtime
from ._brokers import Retries
from ._client import BaseQueue, Resource
from ._connection import Connection
from ._encode import I16, I32
from ._errors import BrokerError, DamagedError, Error, ErrorCode, has_code
from ._filter import Filter
from ._identity import identify
from ._message import Data, Message, MessageId, Position, position_id
from ._waiting import within

_PAGE_MESSAGES = 1000


class Reader(Resource):
    """A source of messages for an iterator. One thread or task uses it at a time."""

    _buffer: deque[Message]

    async def _fill(self) -> bool:
        """Waits until the buffer has messages. Returns False at the end."""
        raise NotImplementedError

    def _take(self) -> Message:
        return self._buffer.popleft()


class BaseScanner(Reader, _runtime.ForkAware):
    damaged: int = 0
    """How many messages were skipped so far because they are damaged."""
    expired: int = 0
    """How many messages expired before the scan reached them."""

    def __init__(
        self,
        queue: BaseQueue,
        *,
        start: Position = "earliest",
        stop: Position | None = None,
        topics: Data | Iterable[Data] = (),
        topic_prefixes: Data | Iterable[Data] = (),
        match: Mapping[str, Data] | None = None,
        partitions: Iterable[int] | Mapping[int, Position] | None = None,
        skip_damaged: bool = False,
    ) -> None:
        self._queue = queue
        self._brokers = queue._brokers
        self._start = position_id(start)
        self._stop = _encode.message_id(_fields.MESSAGE_SCAN_STOP_ID, None if stop is None else position_id(stop))
        self._filter = Filter(topics, topic_prefixes, match)
        self._skip_damaged = skip_damaged
        self._buffer = deque()
        self._created_ms: int | None = None
        self._remaining: dict[int, MessageId] | None = None
        """Where to continue in each unfinished partition."""
        if isinstance(partitions, Mapping):
            self._remaining = {partition: position_id(position) for partition, position in partitions.items()}
        elif partitions is not None:
            self._remaining = dict.fromkeys(partitions, self._start)
        super().__init__()

    def _reset(self) -> None:
        self._lock = asyncio.Lock()
        self._connection: Connection | None = None
        self._scanner_id: int | None = None
        self._reported = _decode.ScanReport()

    def __del__(self) -> None:
        """A loop that ends early must not leave its scanner open on the broker."""
        if getattr(self, "_connection", None) is not None:
            _runtime.call_soon(lambda: _runtime.spawn(self._close()))

    async def _fill(self) -> bool:
        async with self._lock:
            if self._remaining is None:
                owners = await self._brokers.retrying(lambda: self._brokers.owners(self._queue.name))
                self._remaining = dict.fromkeys(range(len(owners)), self._start)
            retries = Retries(self._brokers.timeout)
            while self._remaining and not self._buffer:
                try:
                    await self._read_page(self._remaining)
                except Error as error:
                    # An open scanner may outlive its lease, its queue, or the token of its connection.
                    has_expired = self._scanner_id is not None and has_code(error, ErrorCode.NOT_FOUND, ErrorCode.UNAUTHENTICATED)
                    if self._connection is not None:
                        self._brokers.note_failure(self._connection.target, error)
                    self._disconnect()
                    if not has_expired:
                        await retries.pause_or_raise(error)
            if self._buffer:
                return True
            if self.damaged and not self._skip_damaged:
                raise DamagedError(f"the scan of queue {self._queue.name} skipped {self.damaged} damaged messages")
            return False

    async def _read_page(self, remaining: dict[int, MessageId]) -> None:
        partition, timeout = next(iter(remaining)), self._brokers.timeout
        if self._connection is None or not await self._connection.is_alive():
            self._disconnect()
            self._connection = await self._brokers.acquire()
        call = self._connection.call
        if self._scanner_id is None:
            await self._check_queue(self._connection)
            wanted = _encode.topics(_fields.MESSAGE_SCAN_TOPICS, self._filter.topics) + self._filter.conditions(_fields.MESSAGE_SCAN_FILTER)
            scan = _encode.nested(
                _fields.MESSAGE_SCANNER_OPEN_ARGS_MESSAGE_SCAN,
                _encode.message_id(_fields.MESSAGE_SCAN_START_ID, remaining[partition]),
                self._stop,
                wanted,
            )
            arguments = [
                _encode.string(_fields.MESSAGE_SCANNER_OPEN_ARGS_QUEUE_NAME, self._queue.name),
                _encode.number(_fields.MESSAGE_SCANNER_OPEN_ARGS_PARTITION_ID, I16, partition),
                scan,
            ]
            self._scanner_id = await call(self._filter.method("messageScannerOpen"), _decode.I32, arguments, timeout)
            self._reported = _decode.ScanReport()
        scanner_id = self._scanner_id
        arguments = [
            _encode.number(_fields.MESSAGE_SCANNER_GET_LIST_ARGS_ID, I32, scanner_id),
            _encode.number(_fields.MESSAGE_SCANNER_GET_LIST_ARGS_NB_MESSAGES, I32, _PAGE_MESSAGES),
        ]
        messages = await call("messageScannerGetList", _decode.MESSAGES, arguments, timeout)
        # Asked after every page, since the counts are lost with the scanner.
        arguments = [_encode.number(_fields.MESSAGE_SCANNER_REPORT_ARGS_ID, I32, scanner_id)]
        report = await call("messageScannerReport", _decode.struct(_decode.ScanReport), arguments, timeout)
        self.damaged += report.damaged - self._reported.damaged
        self.expired += report.expired - self._reported.expired
        self._reported = report
        if messages:
            self._buffer.extend(messages)
            remaining[partition] = messages[-1].id.successor()
        else:
            del remaining[partition]
            await self._close_scanner()

    async def _check_queue(self, connection: Connection) -> None:
        """A scan that continued in another queue of the same name would seem complete."""
        created_ms = (await identify(connection, self._queue.name, self._brokers.timeout)).created_ms
        self._created_ms = self._created_ms or created_ms
        if created_ms not in (None, self._created_ms):
            raise BrokerError(f"queue {self._queue.name!r} was dropped and created again during the scan", ErrorCode.NOT_FOUND)

    async def _close_scanner(self) -> None:
        connection, scanner_id = self._connection, self._scanner_id
        self._connection = self._scanner_id = None
        if connection is not None:
            if scanner_id is not None:
                # The broker closes an unused scanner by itself.
                with contextlib.suppress(Error):
                    arguments = [_encode.number(_fields.MESSAGE_SCANNER_CLOSE_ARGS_ID, I32, scanner_id)]
                    await connection.call("messageScannerClose", _decode.VOID, arguments, self._brokers.timeout)
            self._brokers.release(connection)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = self._scanner_id = None

    async def _close(self, timeout: float | None = None) -> None:
        """Ends the scan early."""
        await within(timeout, asyncio.shield(_runtime.spawn(self._end())))

    async def _end(self) -> None:
        async with self._lock:
            self._remaining, self._skip_damaged = {}, True
            self._buffer.clear()
            await self._close_scanner()
