"""Puts and cancels the jobs of one queue, and retries while the broker restarts."""

import math
import time
import uuid
from collections.abc import Callable
from datetime import timedelta
from typing import TypeVar

from .._blocking import Client, Queue
from .._errors import Error, ErrorCode, has_code, is_transient
from .._message import Data, Receipt
from .._runtime import backoffs
from ._request import Request

T = TypeVar("T")

DEFAULT_PARTITIONS = 4
DEFAULT_TTL = timedelta(days=7)
DEFAULT_RETRY_SECONDS = 30.0
_MAX_RETRY_SECONDS = 60
"""With the client's own retries on top, the last try still falls within the default deduplication window of two minutes."""
_TRY_SECONDS = 30
"""The client's default timeout, for which one try can wait for a broker."""
_MIN_TIMEOUT_SECONDS = 1
"""A healthy broker needs time to sync a put, even if the application wants no retries."""


def client_timeout(retry_for: float) -> float:
    """A client retries by itself for its timeout, so that must not be longer than the application wants to wait."""
    return min(max(retry_for, _MIN_TIMEOUT_SECONDS), _TRY_SECONDS)


def invent_key() -> str:
    """The prefix tells a broker that the job has no key. One before 0.1.4 runs such jobs in parallel only because their keys differ."""
    return f"hq-any-{uuid.uuid4().hex}"


class Sender:
    def __init__(self, name: str, client: Client | None, partitions: int, ttl: float | timedelta, retry_for: float) -> None:
        if client is not None and not isinstance(client, Client):
            raise TypeError("client must be a hqueue_sdk.Client, also in asyncio code")
        if not 0 <= retry_for <= _MAX_RETRY_SECONDS:
            raise ValueError(f"retry_for must be 0 to {_MAX_RETRY_SECONDS} seconds")
        self.name = name
        self._client = client
        self._partitions = partitions
        self._ttl = ttl
        self._retry_for = retry_for

    @property
    def client(self) -> Client:
        """Takes no lock, which a fork could inherit. If two threads each create a client, one is closed when it is no longer used."""
        if self._client is None:
            self._client = Client(timeout=client_timeout(self._retry_for))
        return self._client

    @property
    def queue(self) -> Queue:
        return self.client.queue(self.name)

    def with_queue(self, call: Callable[[Queue], T]) -> T:
        """Creates the queue only if the call finds it missing, so an existing queue needs no further grant or round trip."""
        try:
            return call(self.queue)
        except Error as error:
            if not has_code(error, ErrorCode.NOT_FOUND):
                raise
            return call(self.client.ensure_queue(self.name, partitions=self._partitions, ttl=self._ttl))

    def put(self, request: Request) -> Receipt:
        unique = invent_key()
        return self._retrying(lambda: self.with_queue(lambda queue: _put(queue, request, unique)), request.repeatable_for() - _TRY_SECONDS)

    def put_once(self, request: Request) -> Receipt:
        """Neither retries nor creates a missing queue."""
        return _put(self.queue, request, invent_key())

    def cancel(self, name: str, key: Data | None) -> bool:
        try:
            return self._retrying(lambda: self.queue.cancel(name=name, key=key or name), math.inf)
        except Error as error:
            if has_code(error, ErrorCode.NOT_FOUND):
                return False
            raise

    def _retrying(self, call: Callable[[], T], repeatable_for: float) -> T:
        """Once a try may have taken effect, another starts only within `repeatable_for` seconds of the first."""
        started = time.monotonic()
        maybe_stored = False
        pauses = backoffs()
        while True:
            try:
                return call()
            except Error as error:
                maybe_stored |= error.maybe_stored
                error.maybe_stored = maybe_stored
                limit = min(self._retry_for, repeatable_for) if maybe_stored else self._retry_for
                pause = next(pauses)
                if not is_transient(error) or time.monotonic() + pause > started + limit:
                    raise
            time.sleep(pause)


def _put(queue: Queue, request: Request, unique: str) -> Receipt:
    return queue.put(
        request.task,
        request.value,
        key=request.key or request.name or unique,
        headers=request.headers,
        idempotency_key=unique if request.name is None else None,
        delay=request.put_delay,
        deliver_at=request.deliver_at,
        name=request.name,
        if_pending=request.if_pending,
        cron=request.cron,
        time_zone=request.time_zone,
        every=request.every,
    )
