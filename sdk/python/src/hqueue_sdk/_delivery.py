"""A producer's batches, and the future of each message in them."""

import asyncio
import concurrent.futures
import sys
import time
from collections.abc import Callable, Generator, Sequence
from typing import Any

from . import _decode, _runtime
from ._errors import Error
from ._message import Receipt


class Batch:
    """Encoded messages for one partition. They are sent in one part, unless the broker finds one of them too large."""

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.messages: list[bytes] = []
        self.results: list[_decode.Id | Error] = []
        """Of the messages before the current part."""
        self.part_limit = sys.maxsize
        self.size = 0
        self.created = time.monotonic()
        self.number = 0
        """The sequence number of the current part, which never changes once it has one."""
        self.maybe_stored = False
        self.outcome: concurrent.futures.Future[Sequence[_decode.Id | Error]] = concurrent.futures.Future()
        # A running future cannot be cancelled, so a caller that gives up on one message does not affect the others.
        self.outcome.set_running_or_notify_cancel()

    def part(self) -> list[bytes]:
        return self.messages[len(self.results) : len(self.results) + self.part_limit]

    def start_part(self, limit: int) -> None:
        self.part_limit, self.number, self.maybe_stored = limit, 0, False


class Delivery:
    """The future result of a producer's `send`. Call `result`, or await it."""

    # A whole future per message would cost more than everything else in `send`.
    __slots__ = ("_batch", "_index")

    def __init__(self, batch: Batch, index: int) -> None:
        self._batch = batch
        self._index = index

    def done(self) -> bool:
        return self._batch.outcome.done()

    def result(self, timeout: float | None = None) -> Receipt:
        """Waits until the message is stored, or raises its `Error`. After `timeout` seconds it raises `concurrent.futures.TimeoutError`."""
        if not self.done():
            _runtime.forbid_io_thread()
        outcome = self._batch.outcome.result(timeout)[self._index]
        if isinstance(outcome, Error):
            raise outcome.with_traceback(None)
        return Receipt(self._batch.partition, outcome.public())

    def add_done_callback(self, callback: Callable[["Delivery"], object]) -> None:
        """The callback runs on the SDK's I/O thread, or at once if the result is known. It must not block. What it raises is logged."""

        def call(_: object) -> None:
            try:
                callback(self)
            except BaseException:
                # SystemExit or KeyboardInterrupt would end the I/O thread.
                if not _runtime.is_io_thread():
                    raise
                _runtime.log.exception("a delivery's callback failed")

        self._batch.outcome.add_done_callback(call)

    def __await__(self) -> Generator[Any, None, Receipt]:
        if not self.done():
            yield from asyncio.wrap_future(self._batch.outcome).__await__()
        return self.result()
