"""The queue of one partition that carries remote commands, their replies and events. A message's topic is its exchange."""

import contextlib
from collections.abc import Callable
from datetime import timedelta

from .. import _decode, _encode, _fields
from .._blocking import Client, Producer, Scanner
from .._encode import I16, I32, I64
from .._errors import Error, ErrorCode, TimedOutError, has_code
from .._message import Position
from .._runtime import block_on

ROUTING_KEY = "routing-key"
_TTL = timedelta(hours=3)
"""By default, Celery's workers remember a revocation for this long."""
_PAGE_MESSAGES = 1000
_PAGE_BYTES = 1 << 20
"""A larger page is hardly cheaper per message."""


def carries_commands(exchange: str) -> bool:
    return exchange.endswith(".pidbox") and not exchange.startswith("reply.")


class ControlQueue:
    def __init__(self, client: Client, name: str, retry_for: float) -> None:
        self.name = name
        self.queue = client.queue(name)
        self.on_listening: Callable[[], None] = lambda: None
        """Called once this process is sure to get all further commands."""
        self._client = client
        self._retry_for = retry_for
        self._producer: Producer | None = None

    def send(self, exchange: str, routing_key: str, value: bytes) -> None:
        """Waits only for a command. Events and replies come from the worker's loop, which must go on while this queue is offline."""
        is_command = carries_commands(exchange)
        if is_command or self._producer is None:
            block_on(self._ensure())
        if self._producer is None:
            self._producer = self.queue.producer(retry_for=self._retry_for)
        if is_command:
            self._producer.send(exchange, value, partition=0).result()
            return
        # The buffer is full. Celery would keep such events in one that has no limit.
        with contextlib.suppress(TimedOutError):
            self._producer.send(exchange, value, headers={ROUTING_KEY: routing_key}, partition=0, timeout=0)

    async def fetch(self, exchange: str, position: Position, wait_seconds: int = 0) -> _decode.Fetched:
        """Reads without a subscriber, so a process that dies leaves nothing behind."""
        brokers = self._client._brokers
        what = _encode.nested(
            _fields.FETCH_ARGS_WHAT,
            _encode.string(_fields.FETCH_POSITION, str(position)),
            _encode.number(_fields.FETCH_MAX_MESSAGES, I32, _PAGE_MESSAGES),
            _encode.number(_fields.FETCH_WAIT_MS, I64, wait_seconds * 1000),
            _encode.topics(_fields.FETCH_TOPICS, [exchange.encode()]),
            _encode.number(_fields.FETCH_MAX_BYTES, I32, _PAGE_BYTES),
        )
        arguments = (_encode.string(_fields.FETCH_ARGS_QUEUE_NAME, self.name), _encode.number(_fields.FETCH_ARGS_PARTITION_ID, I16, 0), what)

        async def attempt() -> _decode.Fetched:
            returns = _decode.struct(_decode.Fetched)
            fetched: _decode.Fetched = await brokers.use(lambda each: each.call("fetch", returns, arguments, brokers.timeout + wait_seconds))
            return fetched

        try:
            return await brokers.retrying(attempt)
        except Error as error:
            if not has_code(error, ErrorCode.NOT_FOUND):
                raise
        await self._ensure()
        return await brokers.retrying(attempt)

    def history(self, exchange: str, start: Position) -> Scanner:
        block_on(self._ensure())
        return self.queue.scan(start=start, topics=exchange, partitions=[0], skip_damaged=True)

    async def _ensure(self) -> None:
        await self._client._ensure_queue(self.name, 1, _TTL)
