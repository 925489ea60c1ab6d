"""What the blocking and the asyncio clients and queues share."""

import asyncio
import ssl
import weakref
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import ParamSpec, TypeVar

from . import _decode, _encode, _runtime, _settings
from ._connection import Brokers
from ._encode import I16, I64, STRUCT
from ._errors import ClosedError
from ._message import Data, Receipt, epoch_ms


class Resource:
    """Something that is opened and closed on the I/O thread."""

    def _prepare(self) -> None:
        """Runs before `_open`, on the caller's thread."""

    async def _open(self) -> None:
        raise NotImplementedError

    async def _close(self) -> None:
        raise NotImplementedError


P = ParamSpec("P")
R = TypeVar("R", bound=Resource)


def creates(kind: Callable[P, R]) -> Callable[P, R]:
    """Makes a method of a class whose constructor takes a queue."""

    def call(*args: P.args, **kwargs: P.kwargs) -> R:
        return kind(*args, **kwargs)

    return _runtime.documented(call, kind)


async def opened(resource: R) -> R:
    await resource._open()
    return resource


class BaseClient(Resource):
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
    ) -> None:
        """Connects to the first broker of `url`, `[hqueue://]HOST:PORT[,HOST:PORT]`, that answers.

        Omitted arguments come from HQUEUE_CONNECT, HQUEUE_TLS, HQUEUE_TLS_CA, HQUEUE_TLS_CERT, HQUEUE_TLS_KEY, and HQUEUE_TOKEN_FILE or
        HQUEUE_TOKEN. `timeout` limits the seconds that a call waits for its reply, and for which it is retried if that is safe.
        """
        context, token = _settings.tls_context(tls, tls_ca, tls_cert, tls_key), _settings.token(token)
        if token is not None and context is None:
            raise ValueError("a token is never sent in plaintext: set tls_ca or tls, or unset HQUEUE_TOKEN")
        if not (timeout > 0 and connect_timeout > 0):
            raise ValueError("a timeout must be positive")
        self._brokers = Brokers(_settings.addresses(url), context, token, timeout, connect_timeout)
        # Closed in this order, since a listener that is draining may still be producing.
        self._consumers: weakref.WeakSet[Resource] = weakref.WeakSet()
        self._producers: weakref.WeakSet[Resource] = weakref.WeakSet()

    def __del__(self) -> None:
        if hasattr(self, "_brokers") and any(self._brokers._idle.values()):
            _runtime.loop().call_soon_threadsafe(self._brokers.close)

    async def _open(self) -> None:
        self._brokers.release(await self._brokers.acquire())

    async def _close(self) -> None:
        """Drains the client's subscribers, flushes its producers and closes its connections."""
        results = []
        try:
            for resources in (self._consumers, self._producers):
                results += await asyncio.gather(*(each._close() for each in list(resources)), return_exceptions=True)
        finally:
            self._brokers.close()
        for result in results:
            if result is not None:
                raise result

    def _check_open(self) -> None:
        if self._brokers.is_closed:
            raise ClosedError("the client is closed")


class BaseQueue:
    def __init__(self, client: BaseClient, name: str) -> None:
        self.name = name
        self._client = client
        self._brokers = client._brokers

    async def _put(
        self,
        topic: Data,
        value: Data,
        *,
        key: Data | None = None,
        headers: Mapping[str, Data] | None = None,
        partition: int | None = None,
        idempotency_key: Data | None = None,
        delay: float | timedelta | None = None,
        deliver_at: datetime | None = None,
    ) -> Receipt:
        """Stores one message durably. Messages with the same `key` go to the same partition.

        A repeat with the same `idempotency_key` stores nothing, so only such a put is retried. `delay` is in seconds.
        """
        seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
        if not isinstance(seconds, int | float | None) or not isinstance(deliver_at, datetime | None):
            raise TypeError("delay must be seconds or a timedelta, and deliver_at a datetime")
        if partition is not None and partition < 0:
            raise ValueError(f"invalid partition {partition}")
        if idempotency_key is not None and not idempotency_key:
            raise ValueError("the idempotency key is empty")
        request = _encode.nested(
            2,
            _encode.sequence(1, STRUCT, [_encode.message(topic, value, headers)]),
            _encode.number(2, I16, partition),
            _encode.string(3, key),
            _encode.string(4, idempotency_key),
            _encode.number(5, I64, None if deliver_at is None else epoch_ms(deliver_at)),
            _encode.number(6, I64, None if seconds is None else round(seconds * 1000)),
        )
        arguments = ("publish", _decode.struct(_decode.Published), _encode.string(1, self.name), request)
        result: _decode.Published
        if idempotency_key:
            result = await self._brokers.call_with_retries(*arguments)
        else:
            result = await self._brokers.call(*arguments)
        return Receipt(result.partition, result.ids[0].public() if result.ids else None, result.duplicate, result.handle)
