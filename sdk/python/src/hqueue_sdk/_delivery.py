"""A producer's batches, and the future of each message in them."""

import asyncio
import concurrent.futures
import copy
import functools
import time
from collections.abc import Callable, Generator
from typing import Any, Protocol

from . import _decode, _runtime
from ._errors import Error
from ._message import Receipt
from ._threads import Action, Waiter, logger

OVERHEAD_BYTES = 64
"""Counted for each buffered message, so that tiny ones are bounded too."""
_BATCH_BYTES = 1 << 20


class Batch:
    """Encoded messages for one partition. They are sent in one part, unless the broker finds one of them too large."""

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.messages: list[bytes] = []
        self.senders: list[Any] = []
        """The thread or task that sent each message, or its job."""
        self.results: list[_decode.Id | Error] = []
        self.size = 0
        self.capacity = _BATCH_BYTES
        """Becomes 0 when the batch takes no further messages."""
        self.created = time.monotonic()
        self.wakers: list[Action] = []
        self.callbacks: list[Action] = []
        self.is_numbered = True
        """Otherwise, it is one message with an idempotency key."""
        self.can_share_call = True
        self.is_done = False
        self.start_part(slice(0, None))

    def start_part(self, part: slice) -> None:
        self.part = part
        """The messages that share a sequence number. Those before it are finished."""
        self.sent = part
        """The messages of the next request. A probe has only the part's first, to learn whether an earlier try of the part was stored."""
        self.fields = b""
        """The request's fields after its messages. They make a repeat safe, so they never change once a part has them."""
        self.maybe_stored = False
        self.is_probe_uncertain = False

    def clear(self) -> None:
        self.messages.clear()
        self.senders.clear()
        self.capacity = 0


UNASSIGNED = Batch(-1)
"""The batch of a message that the I/O thread has not collected yet."""


class _Watcher(Protocol):
    def watch(self, delivery: Delivery, action: Action, is_callback: bool) -> None: ...


class Delivery:
    """The future result of a producer's `send`. Call `result`, or await it."""

    # A whole future per message would cost more than everything else in `send`, and even a constructor is measurable.
    __slots__ = ("_batch", "_hash", "_index", "_message", "_partition", "_pipeline", "_sender")
    _batch: Batch
    _index: int
    _pipeline: _Watcher
    # These carry the message to the I/O thread. A second object for that would double the garbage collector's work.
    _message: bytes
    _partition: int | None
    _hash: int | None
    _sender: object

    def done(self) -> bool:
        """Returns whether the message is stored or has failed."""
        return self._batch.is_done

    def result(self, timeout: float | None = None) -> Receipt:
        """Waits until the message is stored, or raises its `Error`. After `timeout` seconds it raises `concurrent.futures.TimeoutError`."""
        if not self.done():
            _runtime.check_can_wait()
            if timeout != 0:
                waiter = Waiter()
                self._pipeline.watch(self, waiter.wake, is_callback=False)
                waiter.wait(timeout)
            if not self.done():
                raise concurrent.futures.TimeoutError
        outcome = self._batch.results[self._index]
        if isinstance(outcome, Error):
            raise copy.copy(outcome)
        return Receipt(self._batch.partition, outcome.public())

    def add_done_callback(self, callback: Callable[[Delivery], object]) -> None:
        """Calls `callback` on the SDK's callback thread, or at once if the result is known. What it raises is logged.

        Callbacks run one at a time, and their messages count against the producer's buffer until they return.
        """
        if not self.done():
            self._pipeline.watch(self, functools.partial(callback, self), is_callback=True)
            return
        try:
            callback(self)
        except Exception:  # noqa: BLE001 - it is logged, as on the callback thread
            logger.exception("a callback failed")

    def __await__(self) -> Generator[Any, None, Receipt]:
        if not self.done():
            done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._pipeline.watch(self, _runtime.waker(done), is_callback=False)
            yield from done.__await__()
        return self.result()
