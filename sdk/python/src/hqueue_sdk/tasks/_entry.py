"""A job without a name, from when it is encoded until its caller has the result."""

import asyncio
import contextlib
import hashlib
from collections.abc import Callable, Iterable

from .. import _encode, _fields, _put
from .._encode import BOOL, I64, STOP, length
from .._errors import Error
from .._message import Receipt, key_hash, to_bytes
from .._threads import Action
from ._request import NO_KEY, Request, invent_key

MAX_JOBS = 1000
MAX_BYTES = 1 << 20
"""A call with more jobs or bytes than these is hardly cheaper per job, and takes longer to repeat."""
_MAX_JOB_BYTES = _encode.MAX_REQUEST_BYTES - 1024
"""This leaves room for the rest of the call."""
_NO_KEY = NO_KEY.encode()
_BEFORE_INVENTED_KEY = _encode.message_tail(invent_key(), None)[0].partition(_NO_KEY)[0]
_ORDERED_BY_KEY = _encode.number(_fields.PUBLISH_REQUEST_ORDERED_BY_KEY, BOOL, True)


class Entry:
    """It is created on the caller's thread, because a mapping or a time zone may run application code."""

    hash: int | None = None
    """The hash of the key, or None if any partition will do."""
    fields = b""
    """The options of a delayed or idempotent job, which needs a request of its own. Other jobs join numbered batches."""
    is_delayed = False
    is_idempotent = False
    """Whether the caller has given an idempotency key."""
    batch_limit = MAX_JOBS
    """The most jobs in a batch that starts with this one."""
    is_rechecked = False
    """Whether the queue was looked up again because the job was refused."""
    is_taken = False
    is_withdrawn = False
    """Whether the caller has stopped waiting."""
    last_error: Error | None = None
    outcome: Receipt | Error | None = None
    wake: Action | None = None
    future: asyncio.Future[None] | None = None

    def __init__(self, request: Request, invent_key: Callable[[], str] = invent_key) -> None:
        key = to_bytes(request.key) if request.key else b""
        value = request.value
        due = b"" if request.delay is None and request.deliver_at is None else _due_fields(request)
        if request.idempotency_key is not None:
            request.check_combination()
            unique = to_bytes(request.idempotency_key)
            key = key or _NO_KEY + hashlib.sha256(unique).hexdigest()[:32].encode()
            self.is_idempotent = True
            self.fields = _own_fields(key, unique) + due
        elif due:
            unique = invent_key().encode()
            self.fields = _own_fields(key or unique, unique) + due
        if self.fields:
            self.is_delayed = bool(due)
            tail = _encode.message_tail(None, request.headers)[0] if request.headers else STOP
            hashed: int | None = key_hash(key)
        elif request.headers:
            tail, hashed = _encode.message_tail(key or invent_key(), request.headers)
        elif key:
            tail, hashed = _encode.key_tail(key)
        else:
            tail = _BEFORE_INVENTED_KEY + invent_key().encode() + STOP
            hashed = None
        if key and (self.is_idempotent or not key.startswith(_NO_KEY)):
            self.hash = hashed
        self.message = b"".join((_encode.message_head(request.task), length(len(value)), value, tail))
        self.size = len(self.message) + len(self.fields)
        if self.size > _MAX_JOB_BYTES:
            raise ValueError(f"a job of {self.size} bytes exceeds the limit of {_MAX_JOB_BYTES}")

    def result(self) -> Receipt:
        assert self.outcome is not None
        if isinstance(self.outcome, Error):
            raise self.outcome
        return self.outcome


def _due_fields(request: Request) -> bytes:
    delay_ms, deliver_at_ms = _put.due_ms(request.delay, request.deliver_at)
    deliver_at = _encode.number(_fields.PUBLISH_REQUEST_DELIVER_AT_MS, I64, deliver_at_ms or None)
    return deliver_at + _encode.number(_fields.PUBLISH_REQUEST_DELAY_MS, I64, delay_ms or None)


def _own_fields(key: bytes, idempotency_key: bytes) -> bytes:
    unique = _encode.string(_fields.PUBLISH_REQUEST_IDEMPOTENCY_KEY, idempotency_key)
    return _encode.string(_fields.PUBLISH_REQUEST_KEY, key) + unique + _ORDERED_BY_KEY


def wake_callers(entries: Iterable[Entry]) -> None:
    """Wakes each event loop only once, because that takes a system call."""
    futures: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
    for entry in entries:
        if entry.wake is not None:
            entry.wake()
        elif entry.future is not None:
            futures.setdefault(entry.future.get_loop(), []).append(entry.future)
    for loop, waiting in futures.items():
        # The application may have closed its loop.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(_complete, waiting)


def _complete(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)
