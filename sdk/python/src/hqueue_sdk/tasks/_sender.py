"""Puts, cancels and looks up the jobs of one queue, and retries while the broker restarts."""

import weakref
from collections.abc import Callable
from datetime import timedelta
from typing import TypeVar

from .. import _cancel, _declare, _job_status, _named
from .._blocking import Client, Queue
from .._errors import Error, ErrorCode, has_code
from .._job_status import JobStatus
from .._message import Data, Receipt
from .._runtime import Job, block_on, wait_on
from . import _named_calls, _outbox
from ._destination import MIN_TIMEOUT_SECONDS, Destination
from ._named_jobs import NamedEnqueues, NamedJob
from ._request import Request

T = TypeVar("T")

SUBSCRIBER = "tasks"
DEFAULT_PARTITIONS = 4
DEFAULT_RETRY_SECONDS = 30.0
_MAX_RETRY_SECONDS = 60
"""The last try of a delayed job then falls well within the default deduplication window of two minutes."""
_TRY_SECONDS = 30
"""The client's default timeout, for which one try can wait for a broker."""

_destinations: weakref.WeakKeyDictionary[Client, dict[tuple[_declare.Spec, float], Destination]] = weakref.WeakKeyDictionary()
"""Senders with the same client and settings share their batches and producer ids, even if each lives for only one enqueue."""


def client_timeout(retry_for: float) -> float:
    """A client retries by itself for its timeout, so that must not be longer than the application wants to wait."""
    return min(max(retry_for, MIN_TIMEOUT_SECONDS), _TRY_SECONDS)


def dedup_window_ms(window: float | timedelta | None) -> int | None:
    if window is None:
        return None
    seconds = window.total_seconds() if isinstance(window, timedelta) else window
    # The retries of a delayed job need the default window, and a broker allows no more than a day.
    if not (isinstance(seconds, int | float) and 120 <= seconds <= 24 * 3600):
        raise ValueError(f"invalid dedup_window {window!r}: expected seconds or a timedelta, from 2 minutes to 24 hours")
    return round(seconds * 1000)


class Sender:
    def __init__(
        self, name: str, client: Client | None, partitions: int, ttl: float | timedelta | None, retry_for: float, dedup_ms: int | None = None
    ) -> None:
        if client is not None and not isinstance(client, Client):
            raise TypeError("client must be a hqueue_sdk.Client, also in asyncio code")
        if not 0 <= retry_for <= _MAX_RETRY_SECONDS:
            raise ValueError(f"retry_for must be 0 to {_MAX_RETRY_SECONDS} seconds")
        self.name = name
        self._clients = [] if client is None else [client]
        self._destination: Destination | None = None
        self._named = NamedEnqueues()
        self._partitions = partitions
        self._ttl = ttl
        self._dedup_ms = dedup_ms
        self._retry_for = retry_for

    @property
    def client(self) -> Client:
        """Takes no lock, which a fork could inherit. If two threads each create a client, both use the first."""
        if not self._clients:
            self._clients.append(Client(timeout=client_timeout(self._retry_for)))
        return self._clients[0]

    @property
    def destination(self) -> Destination:
        if self._destination is None:
            settings = (_declare.specify(self.name, self._partitions, self._ttl, for_jobs=True, dedup_ms=self._dedup_ms), self._retry_for)
            known = _destinations.setdefault(self.client, {})
            self._destination = known.get(settings) or known.setdefault(settings, Destination(self.client._brokers, self.name, *settings))
        return self._destination

    @property
    def queue(self) -> Queue:
        return self.client.queue(self.name)

    def without_client(self) -> Sender:
        """Returns a sender with the same settings that connects through the environment."""
        return Sender(self.name, None, self._partitions, self._ttl, self._retry_for, self._dedup_ms)

    def with_queue(self, call: Callable[[Queue], T]) -> T:
        """Declares the queue before the first call, and again if a call finds it missing."""
        declaration = self.destination.declaration
        if declaration.is_due:
            block_on(declaration.send())
        try:
            return call(self.queue)
        except Error as error:
            if not has_code(error, ErrorCode.NOT_FOUND):
                raise
            block_on(declaration.send())
            return call(self.queue)

    def put(self, request: Request) -> Receipt:
        if request.transaction is not None:
            return _outbox.put(request.transaction, [_outbox.parameters(self.name, request)])
        if request.has_naming:
            return block_on(self._put_named(request))
        return self.destination.put(request)

    async def aput(self, request: Request) -> Receipt:
        if request.transaction is not None:
            return await _outbox.aput(request.transaction, [_outbox.parameters(self.name, request)])
        if request.has_naming:
            return await wait_on(self._put_named(request))
        return await self.destination.aput(request)

    def named_job(self, request: Request) -> NamedJob:
        return NamedJob(request, margin=client_timeout(self._retry_for))

    def put_once(self, request: Request) -> Receipt:
        """Puts a named job like `Queue.put`, which does not create a missing queue."""
        return block_on(_named.publish(self.client._brokers, request.encode_named(self.name)))

    def cancel(self, name: str, key: Data | None) -> bool:
        return block_on(self._cancel(name, key))

    async def acancel(self, name: str, key: Data | None) -> bool:
        return await wait_on(self._cancel(name, key))

    def cancel_job(self, job_id: str | None) -> bool:
        return block_on(self._cancel_job(job_id))

    async def acancel_job(self, job_id: str | None) -> bool:
        return await wait_on(self._cancel_job(job_id))

    def status(self, job_id: str | None) -> JobStatus:
        return block_on(self._status(job_id))

    async def astatus(self, job_id: str | None) -> JobStatus:
        return await wait_on(self._status(job_id))

    def _status(self, job_id: str | None) -> Job[JobStatus]:
        return _named_calls.status(self.destination, _job_status.encode(self.name, job_id, SUBSCRIBER))

    def _cancel_job(self, job_id: str | None) -> Job[bool]:
        return _named_calls.cancel_job(self.destination, _job_status.encode_cancel(self.name, job_id, SUBSCRIBER))

    def _put_named(self, request: Request) -> Job[Receipt]:
        return self._named.put(self.destination, self.named_job(request))

    def _cancel(self, name: str, key: Data | None) -> Job[bool]:
        return _named_calls.cancel(self.destination, _cancel.encode_named(self.name, name, key or name))
