"""What the blocking and the asyncio clients and queues share."""

import asyncio
import inspect
import ssl
import time
import weakref
from datetime import timedelta

from . import _declare, _runtime, _settings
from ._brokers import Brokers
from ._credentials import Credentials
from ._errors import ClosedError, Error
from ._message import Lag
from ._scheduler import Scheduler
from ._waiting import Changes

_DRAIN_SHARE = 0.8
"""The part of a close's timeout that subscribers may use, so that a listener that hangs leaves time for the producers."""


def _time_left(timeout: float | None, started: float) -> float | None:
    return timeout and max(0, started + timeout - time.monotonic())


class Resource:
    """Something that is opened and closed on the I/O thread."""

    def _prepare(self) -> None:
        """Runs before `_open`, on the caller's thread."""

    async def _open(self) -> None:
        raise NotImplementedError

    async def _close(self, timeout: float | None = None) -> None:
        raise NotImplementedError

    def _take_failure(self, sender: object) -> Error | None:
        """Returns what a flush or close has to raise. It runs on the caller's thread, so that a cancelled wait takes nothing."""
        return None

    def _raise_failure(self, sender: object) -> None:
        if (failure := self._take_failure(sender)) is not None:
            raise failure


class Draining(Resource):
    """A subscriber, as its client sees it."""

    def _begin_drain(self) -> None:
        raise NotImplementedError


class BaseClient(Resource, _runtime.ForkAware):
    def __init__(
        self,
        url: str | None = None,
        *,
        tls: bool | ssl.SSLContext | None = None,
        tls_ca: _settings.File | None = None,
        tls_cert: _settings.File | None = None,
        tls_key: _settings.File | None = None,
        token: str | None = None,
        timeout: float = 30.0,
        connect_timeout: float = 5.0,
        token_file: _settings.File | None = None,
        max_concurrency: int | None = None,
        on_error: _runtime.OnError | None = None,
    ) -> None:
        credentials = Credentials(tls, tls_ca, tls_cert, tls_key, token, token_file)
        if not (timeout > 0 and connect_timeout > 0):
            raise ValueError("a timeout must be positive")
        if max_concurrency is not None and not (isinstance(max_concurrency, int) and max_concurrency > 0):
            raise ValueError("max_concurrency must be a positive integer")
        if on_error is not None and (not callable(on_error) or inspect.iscoroutinefunction(on_error)):
            raise TypeError("on_error must be a function that is not async")
        self._brokers = Brokers(_settings.addresses(url), credentials, timeout, connect_timeout)
        self._max_concurrency = max_concurrency
        self._on_error = on_error
        self._pullers: weakref.WeakSet[Resource] = weakref.WeakSet()
        self._producers: weakref.WeakSet[Resource] = weakref.WeakSet()
        super().__init__()

    def _reset(self) -> None:
        self._scheduler = Scheduler(self._max_concurrency)
        self._subscribers: set[Draining] = set()
        self._closed_producers: list[Resource] = []
        self._fatal: Error | None = None
        """Why a subscriber has died."""
        self._is_stop_pending = False
        self._changes = Changes()

    def __del__(self) -> None:
        if hasattr(self, "_scheduler"):
            _runtime.call_soon(self._brokers.close)
            _runtime.call_soon(self._scheduler.close)

    def stop(self) -> None:
        """Starts draining all subscribers, and returns at once. Any thread, listener or signal handler can call it.

        It ends the current `run`, or else the next one, so a stop during start-up is not lost.
        """
        _runtime.call_soon(self._begin_drain)

    def _begin_drain(self) -> None:
        for subscriber in self._subscribers:
            subscriber._begin_drain()
        self._is_stop_pending = True
        self._changes.notify()

    async def _drain(self, timeout: float | None = None) -> None:
        """Also drains the subscribers that start in the meantime."""
        started = time.monotonic()
        closed: set[Draining] = set()
        while remaining := self._subscribers - closed:
            closed |= remaining
            await asyncio.gather(*(each._close(_time_left(timeout, started)) for each in remaining))

    def _on_stopped(self, subscriber: Draining, fatal: Error | None) -> None:
        self._subscribers.discard(subscriber)
        self._fatal = self._fatal or fatal
        self._changes.notify()

    async def _open(self) -> None:
        self._brokers.release(await self._brokers.acquire())

    async def _run(self) -> None:
        await self._changes.until(lambda: self._fatal or self._is_stop_pending or not self._subscribers)
        await self._drain()
        fatal, self._fatal, self._is_stop_pending = self._fatal, None, False
        if fatal is not None:
            raise fatal

    async def _close(self, timeout: float | None = None) -> None:
        """Closes the producers last, since a listener that is draining may still send."""
        started = time.monotonic()
        try:
            share = timeout and _DRAIN_SHARE * timeout
            await asyncio.gather(self._drain(share), *(each._close(share) for each in self._pullers))
            self._closed_producers = list(self._producers)
            await asyncio.gather(*(each._close(_time_left(timeout, started)) for each in self._closed_producers))
        finally:
            # A subscriber may have started while the producers were closing.
            self._begin_drain()
            self._brokers.close()
            self._scheduler.close()

    def _take_failure(self, sender: object) -> Error | None:
        failures = [each._take_failure(sender) for each in self._closed_producers]
        return next(filter(None, failures), None)

    def _check_open(self) -> None:
        if self._brokers.is_closed:
            raise ClosedError("the client is closed")

    async def _ensure_queue(self, name: str, partitions: int, ttl: float | timedelta | None) -> None:
        await _declare.Declaration(self._brokers, _declare.specify(name, partitions, ttl)).send()


class BaseQueue:
    name: str = ""

    def __init__(self, client: BaseClient, name: str) -> None:
        self.name = name
        self._client = client
        self._brokers = client._brokers

    async def _lag(self, subscriber: str) -> Lag:
        status = await self._brokers.subscription(self.name, subscriber)
        return Lag(status.lag_messages, status.lag_seconds, status.lag_exact)
