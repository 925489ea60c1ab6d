"""What the blocking and the asyncio producers share."""

import functools
import time
from collections.abc import Mapping

from . import _encode, _runtime
from ._client import BaseQueue, Resource
from ._delivery import OVERHEAD_BYTES, UNASSIGNED, Delivery
from ._encode import key_tail, length, message_head, message_tail
from ._errors import ClosedError, Error, TimedOutError
from ._message import Data, to_bytes
from ._pipeline import Pipeline, in_callback
from ._settings import check_timeout
from ._silence import Patience

_MAX_MESSAGE_BYTES = _encode.MAX_REQUEST_BYTES - 1024
_FORK_CHECK_SECONDS = 50e-6
"""Checking for a fork takes a system call. A burst of sends shares one for this long, which is far less than a fork takes."""


def deadline_after(timeout: float) -> float:
    check_timeout(timeout)
    return time.monotonic() + timeout


class BaseProducer(Resource, _runtime.ForkAware):
    _pipeline: Pipeline

    def __init__(self, queue: BaseQueue, *, retry_for: float = 60.0, buffer_bytes: int = 32 << 20) -> None:
        if not 0 <= retry_for <= 300 or buffer_bytes < 1:
            raise ValueError("retry_for must be 0 to 300 seconds, and buffer_bytes positive")
        self._queue = queue
        self._retry_for = retry_for
        self._buffer_bytes = buffer_bytes
        self._is_closed = False
        self._check_fork_at = 0.0
        super().__init__()

    def _reset(self) -> None:
        partitions = self._pipeline.routes.partitions if hasattr(self, "_pipeline") else 1
        self._pipeline = Pipeline(self._queue, self._retry_for, partitions, self)

    async def _open(self) -> None:
        self._queue._brokers.note_producer(self._queue.name)
        await self._queue._brokers.retrying(functools.partial(self._pipeline.routes.count, Patience()))
        self._queue._client._producers.add(self)

    def _offer(
        self, topic: Data, value: Data, key: Data | None, headers: Mapping[str, Data] | None, partition: int | None, sender: object
    ) -> Delivery | None:
        """Returns None if the caller must wait for `_room` first. This is the hot path."""
        if type(value) is not bytes:
            value = to_bytes(value)
        tail, hashed = message_tail(key, headers) if headers else key_tail(key)
        message = b"".join((message_head(topic), length(len(value)), value, tail))
        size = len(message) + OVERHEAD_BYTES
        if size > _MAX_MESSAGE_BYTES:
            raise ValueError(f"a message of {len(message)} bytes does not fit into a request")
        if partition is not None and not (isinstance(partition, int) and 0 <= partition < 32767):
            raise ValueError(f"invalid partition {partition!r}")
        if self._is_closed:
            raise ClosedError("the producer is closed")
        if (now := time.monotonic()) >= self._check_fork_at or not self._pipeline.is_awake:
            _runtime.notice_fork()
            self._check_fork_at = now + _FORK_CHECK_SECONDS
        pipeline = self._pipeline
        # A callback does not wait, because it may be what keeps the buffer full.
        if pipeline.used_bytes >= self._buffer_bytes and not in_callback.get():
            return None
        delivery = Delivery()
        delivery._batch, delivery._pipeline, delivery._sender = UNASSIGNED, pipeline, sender
        delivery._message, delivery._partition, delivery._hash = message, partition, hashed
        pipeline.used_bytes += size
        pipeline.inbox.append(delivery)
        if not pipeline.is_awake:
            pipeline.wake()
        return delivery

    async def _room(self, deadline: float | None) -> None:
        pipeline, timeout = self._pipeline, None if deadline is None else deadline - time.monotonic()
        if not await pipeline.wait_for(lambda: self._is_closed or pipeline.recount_bytes() < self._buffer_bytes, timeout):
            raise TimedOutError(f"the buffer of the producer for queue {self._queue.name!r} is still full, so the message was not sent")

    async def _flush(self, timeout: float | None) -> None:
        check_timeout(timeout)
        if not await self._pipeline.settle(timeout):
            error = TimedOutError(f"the flush timed out, and the producer for queue {self._queue.name!r} keeps trying")
            error.maybe_stored = True
            raise error

    async def _close(self, timeout: float | None = None) -> None:
        self._is_closed = True
        self._pipeline.changes.notify()
        if not await self._pipeline.settle(timeout):
            self._pipeline.abort(TimedOutError("closing the producer timed out"))
        self._pipeline.failures.log_now()
        await _runtime.logs_written()

    def _take_failure(self, sender: object) -> Error | None:
        return self._pipeline.failures.take(sender)
