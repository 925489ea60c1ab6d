"""Connections to brokers. Everything here runs on the I/O thread."""

import asyncio
import contextlib
import ssl
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Any, cast

from . import _decode, _encode, _runtime
from ._errors import BrokerError, ClosedError, Error, NetworkError, is_transient, needs_another_broker
from ._settings import split_address
from ._watchdog import CHECK_SECONDS, PATIENCE_SECONDS, Watchdog

_MAX_FRAME_BYTES = 32 << 20
_MAX_CALLS = 64
"""Calls in flight per broker and client, each on its own connection."""


class Connection(asyncio.Protocol):
    """Sends and receives frames, for one call at a time or as a stream."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.last_heard = time.monotonic()
        self.watchdog: Watchdog | None = None
        self._loop = _runtime.loop()
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self._frames: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._closed_because: str | None = None

    @property
    def is_open(self) -> bool:
        return self._closed_because is None and self._loop is _runtime.loop()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.close(f"connection lost: {error}" if error else "the broker closed the connection")

    def data_received(self, data: bytes) -> None:
        self.last_heard = time.monotonic()
        buffer = self._buffer
        buffer += data
        while len(buffer) >= 4:
            end = 4 + int.from_bytes(buffer[:4], "big")
            if end > 4 + _MAX_FRAME_BYTES:
                return self.close("the reply is not from an HQueue broker")
            if end > len(buffer):
                return
            self._frames.put_nowait(bytes(memoryview(buffer)[4:end]))
            del buffer[:end]

    def close(self, reason: str = "connection closed") -> None:
        if self.is_open:
            self._closed_because = reason
            self._frames.put_nowait(None)
            if self._transport is not None:
                self._transport.abort()

    def send(self, frame: bytes) -> None:
        if self.is_open and self._transport is not None:
            self._transport.write(frame)

    async def receive(self) -> bytes:
        frame = await self._frames.get()
        if frame is None:
            self._frames.put_nowait(None)
            raise NetworkError(f"{self.address}: {self._closed_because}", maybe_stored=True)
        return frame

    async def call(self, method: str, returns: _decode.Kind, arguments: Sequence[bytes], timeout: float) -> Any:
        self.send(_encode.call(method, *arguments))
        timer = self._loop.call_later(timeout, self.close, f"no reply to {method} within {timeout:g} s")
        check = self._loop.call_later(CHECK_SECONDS, self.watchdog.add, self) if self.watchdog else None
        try:
            return _decode.reply(await self.receive(), method, returns)
        except (NetworkError, asyncio.CancelledError):
            self.close()
            raise
        finally:
            timer.cancel()
            if check and self.watchdog:
                check.cancel()
                self.watchdog.discard(self)


class Brokers(_runtime.ForkAware):
    """The configured brokers, and a pool of connections to them and to the owners of partitions."""

    def __init__(self, addresses: list[str], tls: ssl.SSLContext | None, token: str | None, timeout: float, connect_timeout: float) -> None:
        self.addresses = addresses
        self.timeout = timeout
        self.is_closed = False
        self._tls = tls
        self._token = token
        self._connect_timeout = connect_timeout
        self._preferred = 0
        super().__init__()

    def _reset(self) -> None:
        self._idle: defaultdict[str, list[Connection]] = defaultdict(list)
        self._slots: defaultdict[str | None, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(_MAX_CALLS))
        self._watchdog = Watchdog(self._ping) if len(self.addresses) > 1 else None

    async def dial(self, address: str, timeout: float | None = None) -> Connection:
        """Opens an authenticated connection."""
        connection, timeout = Connection(address), timeout or self._connect_timeout
        try:
            connecting = _runtime.loop().create_connection(lambda: connection, *split_address(address), ssl=self._tls)
            await asyncio.wait_for(connecting, timeout)
            if self._token is not None:
                await connection.call("authenticate", _decode.VOID, [_encode.string(1, self._token)], timeout)
        except BaseException as error:
            connection.close()
            if isinstance(error, OSError | ValueError | asyncio.TimeoutError):
                retryable = not isinstance(error, ssl.SSLCertVerificationError)
                raise NetworkError(f"cannot connect to {address}: {str(error) or type(error).__name__}", retryable=retryable) from error
            if isinstance(error, Error):
                error.maybe_stored = False
            raise
        return connection

    async def acquire(self, address: str | None = None) -> Connection:
        """Takes a connection to `address`, or else to the first configured broker that answers."""
        if self.is_closed:
            raise ClosedError("the client is closed")
        connection = await self._choose() if address is None else self._take_idle(address) or await self.dial(address)
        connection.watchdog = self._watchdog
        return connection

    def _take_idle(self, address: str) -> Connection | None:
        idle = self._idle[address]
        while idle:
            if (connection := idle.pop()).is_open:
                return connection
        return None

    async def _choose(self) -> Connection:
        """Takes a broker without a ZooKeeper session only if no other answers."""
        errors, fallback = [], None
        for candidate in self.in_order():
            try:
                return self._take_idle(candidate) or await self._dial_and_ping(candidate)
            except Error as error:
                if not needs_another_broker(error):
                    raise
                self.note_failure(candidate, error)
                errors.append(error)
                if isinstance(error, BrokerError):
                    fallback = fallback or candidate
        if fallback is not None:
            self._preferred = self.addresses.index(fallback)
            return await self.dial(fallback)
        raise NetworkError("; ".join(map(str, errors)), retryable=any(error.retryable for error in errors)) from errors[-1]

    async def _dial_and_ping(self, address: str) -> Connection:
        """The operating system accepts connections for a frozen broker too."""
        connection = await self.dial(address)
        if len(self.addresses) > 1:
            try:
                await connection.call("ping", _decode.VOID, [], PATIENCE_SECONDS)
            except Error as error:
                if needs_another_broker(error):
                    connection.close()
                    raise
        return connection

    async def _ping(self, address: str) -> None:
        """For the watchdog, whose own timeout ends first."""
        connection = self._take_idle(address) or await self.dial(address, 2 * PATIENCE_SECONDS)
        connection.watchdog = None
        try:
            await connection.call("ping", _decode.VOID, [], 2 * PATIENCE_SECONDS)
        finally:
            self.release(connection)

    def release(self, connection: Connection) -> None:
        if self.is_closed:
            connection.close()
        elif connection.is_open:
            self._idle[connection.address].append(connection)

    def in_order(self) -> list[str]:
        return self.addresses[self._preferred :] + self.addresses[: self._preferred]

    def note_failure(self, address: str, error: Error) -> None:
        if needs_another_broker(error):
            for connection in self._idle.pop(address, []):
                connection.close()
            if address == self.addresses[self._preferred]:
                self._preferred = (self._preferred + 1) % len(self.addresses)

    async def call(
        self,
        method: str,
        returns: _decode.Kind,
        *arguments: bytes,
        address: str | None = None,
        wait: float = 0,
        errors_in: Callable[[Any], Iterable[Error]] = lambda _: (),
    ) -> Any:
        """Makes a call, and repeats it only if the broker did nothing for lack of a session and there is another.

        `wait` is how long the broker may hold a long poll, which therefore takes no slot from other calls. `errors_in` lists the errors
        inside a result.
        """
        others = len(self.addresses) - 1 if address is None else 0
        async with contextlib.nullcontext() if wait else self._slots[address]:
            while True:
                connection = await self.acquire(address)
                try:
                    result = await connection.call(method, returns, arguments, self.timeout + wait)
                    for each in errors_in(result):
                        self.note_failure(connection.address, each)
                    return result
                except Error as error:
                    self.note_failure(connection.address, error)
                    if others == 0 or error.maybe_stored or not needs_another_broker(error):
                        raise
                    others -= 1
                finally:
                    self.release(connection)

    async def call_with_retries(self, method: str, returns: _decode.Kind, *arguments: bytes, wait: float = 0) -> Any:
        """For calls that are safe to repeat."""
        retries = Retries(self.timeout)
        while True:
            try:
                return await self.call(method, returns, *arguments, wait=wait)
            except Error as error:
                await retries.pause_or_raise(error)

    async def locations(self, queue: str) -> list[str]:
        """The owner of each partition."""
        return list(await self.call_with_retries("getQueueLocations", _decode.list_of(_decode.TEXT), _encode.string(1, queue)))

    def close(self) -> None:
        self.is_closed = True
        for idle in self._idle.values():
            while idle:
                idle.pop().close()


class Retries:
    """Retries transient errors for a time after the first, so that a timeout still leaves time for another broker."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._deadline: float | None = None
        self._backoffs = _runtime.backoffs()
        self._maybe_stored = False

    async def pause_or_raise(self, error: Error) -> None:
        self._maybe_stored = error.maybe_stored = error.maybe_stored or self._maybe_stored
        self._deadline = self._deadline or time.monotonic() + self._seconds
        if not is_transient(error) or time.monotonic() >= self._deadline:
            raise error
        await asyncio.sleep(next(self._backoffs))
