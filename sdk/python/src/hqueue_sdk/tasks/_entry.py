"""A job without a name, from when it is encoded until its caller has the result."""

import asyncio
import contextlib
import hashlib
import time
from collections.abc import Iterable, Sequence

from .. import _encode, _fields, _put
from .._delivery import Batch
from .._encode import BOOL, STOP, STRING, length
from .._errors import Error
from .._message import Receipt, key_hash, to_bytes
from .._publish_call import Result, partition_field
from .._threads import Action
from . import _unique
from ._request import NO_KEY, Request, draw_key

MAX_JOBS = 1000
MAX_BYTES = 1 << 20
"""A call with more jobs or bytes than these is hardly cheaper per job, and takes longer to repeat."""
_MAX_JOB_BYTES = _encode.MAX_REQUEST_BYTES - 1024
"""This leaves room for the rest of the call."""
_NO_KEY = NO_KEY.encode()
_BEFORE_KEY = _encode.message_tail(_NO_KEY, None)[0].removesuffix(length(len(_NO_KEY)) + _NO_KEY + STOP)
_KEY = _encode.field_head(STRING, _fields.PUBLISH_REQUEST_KEY)
_IDEMPOTENCY_KEY = _encode.field_head(STRING, _fields.PUBLISH_REQUEST_IDEMPOTENCY_KEY)
_ORDERED_BY_KEY = _encode.number(_fields.PUBLISH_REQUEST_ORDERED_BY_KEY, BOOL, True)


class Entry:
    """It is created on the caller's thread, because a mapping or a time zone may run application code."""

    caller: Caller

    def __init__(self, request: Request) -> None:
        if request.unique:
            request = _unique.marked(request)
        self.is_idempotent = request.idempotency_key is not None
        key = to_bytes(request.key) if request.key else b""
        due = b"" if request.delay is None and request.deliver_at is None else _put.due_fields(*_put.due_ms(request.delay, request.deliver_at))
        idempotency = draw_key() if due else b""
        if request.idempotency_key is not None:
            request.check_combination()
            idempotency = to_bytes(request.idempotency_key)
            key = key or _NO_KEY + hashlib.sha256(idempotency).hexdigest()[:32].encode()
        self.hash = key_hash(key) if key and (self.is_idempotent or not key.startswith(_NO_KEY)) else None
        """The hash of the key, or None if any partition will do."""
        self.order = None if due else self.hash
        """Jobs that have the same one are stored in order."""
        self.needs_count = self.hash is not None and not idempotency
        """Whether the client places it by its key."""
        key = key or idempotency or draw_key()
        self.fields = b""
        """The options of a delayed or idempotent job, which needs a request of its own. Other jobs join numbered batches."""
        if idempotency:
            self.fields = b"".join((_KEY, length(len(key)), key, _IDEMPOTENCY_KEY, length(len(idempotency)), idempotency, _ORDERED_BY_KEY, due))
        if request.headers:
            tail = _encode.message_tail(None if idempotency else key, request.headers)[0]
        else:
            tail = STOP if idempotency else _BEFORE_KEY + length(len(key)) + key + STOP
        self.message = b"".join((_encode.message_head(request.task), length(len(request.value)), request.value, tail))
        self.size = len(self.message) + len(self.fields)
        if self.size > _MAX_JOB_BYTES:
            raise ValueError(f"a job of {self.size} bytes exceeds the limit of {_MAX_JOB_BYTES}")
        self.is_rechecked = False
        """Whether the queue was looked up again because the job was refused."""
        self.batch: Batch | None = None
        self.last_error: Error | None = None
        self.outcome: Result | None = None
        self.index = 0
        """Its position in the outcome's ids."""

    def is_withdrawn(self) -> bool:
        return self.outcome is not None or self.caller.has_left

    def join(self, batch: Batch) -> None:
        batch.messages.append(self.message)
        batch.senders.append(self)
        batch.size += self.size
        self.batch = batch

    def own_batch(self, partition: int) -> Batch:
        batch = Batch(partition)
        self.join(batch)
        if self.fields:
            batch.is_numbered = False
            # The broker recognizes a repeated idempotency key after partitions were added only if it places the key itself.
            batch.fields = self.fields + partition_field(partition) if self.hash is None else self.fields
        return batch

    def finish(self, outcome: Result, index: int) -> None:
        """Also ends the reference cycles, so that the job is freed without the garbage collector."""
        self.index = index
        self.outcome = outcome
        self.batch = None
        self.caller.unfinished -= 1
        if not self.caller.unfinished:
            self.caller.entries = ()

    def result(self) -> Receipt:
        outcome = self.outcome
        assert outcome is not None
        if isinstance(outcome, Error):
            raise outcome
        stored = outcome.ids[self.index].public() if outcome.ids else None
        return Receipt(outcome.partition, stored, outcome.duplicate and self.is_idempotent, outcome.handle)


class Caller:
    """Waits for one job, or for a chunk of `enqueue_many`, until each has an outcome."""

    def __init__(self, entries: Sequence[Entry]) -> None:
        self.entries = entries
        self.unfinished = len(entries)
        self.started = time.monotonic()
        self.has_left = False
        """Whether its unsent jobs are withdrawn, because it has stopped waiting."""
        self.has_failed = False
        self.has_leader = False
        """Whether an application's thread has taken its job for a first try."""
        self.wake: Action | None = None
        self.future: asyncio.Future[None] | None = None
        for entry in entries:
            entry.caller = self


def not_sent() -> Error:
    error = Error("the job was given up, because another one has failed")
    error.retryable = True
    return error


def wake_callers(callers: Iterable[Caller]) -> None:
    """Wakes each event loop only once, because that takes a system call."""
    futures: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
    for caller in callers:
        if caller.wake is not None:
            caller.wake()
        elif caller.future is not None:
            futures.setdefault(caller.future.get_loop(), []).append(caller.future)
    for loop, waiting in futures.items():
        # The application may have closed its loop.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(_complete, waiting)


def _complete(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)
