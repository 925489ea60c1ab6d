"""A connection to a broker. Everything here runs on the I/O thread."""

import asyncio
import contextlib
import socket
import ssl
import time
from collections.abc import Callable
from typing import NamedTuple, Protocol, cast

from . import _decode, _runtime
from ._errors import Error, NetworkError
from ._link import Link
from ._silence import Traffic
from ._target import Target
from ._tls import Tls

PROBE_SECONDS = 2
STALE_SECONDS = 2
_MAX_FRAME_BYTES = (32 << 20) + 4
"""This includes the number of a channel."""
_MAX_JOINED_BYTES = 64 << 10
"""Copying a larger frame would cost more than a write of its own."""


class Receiver(Protocol):
    def deliver(self, frame: memoryview) -> None:
        """The view is valid only during this call."""

    def on_closed(self, reason: str) -> None: ...


class Wire(NamedTuple):
    """What a thread needs to exchange bytes with the broker."""

    socket: socket.socket
    tls: Tls | None
    last_heard: float


class Connection(Link, asyncio.Protocol):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self.admit: Callable[[int], bool] | None = None
        """Is asked whether there is room for a frame of this size while it arrives. If not, the connection is closed."""
        self.receiver: Receiver | None = None
        """Takes the frames of a shared connection."""
        self._last_heard = time.monotonic()
        self._transport: asyncio.Transport | None = None
        self._tls: Tls | None = None
        self._buffer = bytearray()
        self._unsent: list[bytes] = []

    async def open(self, opened: socket.socket, tls: Tls | None) -> None:
        """Takes over a connected socket. Raises `OSError` if the TLS handshake fails."""
        self._socket = opened
        # This comes first, so that no byte is ever taken as plaintext.
        self._tls = tls
        await self._loop.create_connection(lambda: self, sock=opened)
        if tls is None:
            return
        self.data_received(b"")
        try:
            await self.receive()
        except NetworkError:
            raise self._cause or ConnectionResetError() from None

    def suspend(self) -> Wire:
        """Leaves the socket of an open, idle connection to the caller. Until `resume`, nothing but `close` may be called."""
        cast(asyncio.Transport, self._transport).pause_reading()
        return Wire(self._socket, self._tls, self._last_heard)

    def resume(self, last_heard: float, unsent: bytes, received: bytes) -> None:
        """Continues where the socket's user has left off. `unsent` is already encrypted, and `received` decrypted."""
        if self._transport is not None:
            self._last_heard = last_heard
            self._transport.resume_reading()
            self._write(unsent)
            self._parse(received)

    @property
    def traffic(self) -> Traffic:
        return Traffic(self._last_heard, self._transport.get_write_buffer_size() if self._transport else 0)

    @property
    def is_stale(self) -> bool:
        """Whether a load balancer may have forgotten the connection without telling either side."""
        return time.monotonic() - self._last_heard > STALE_SECONDS

    async def is_alive(self) -> bool:
        """Pings if the connection is stale. Any reply counts, and silence closes the connection."""
        if self.is_stale and self.is_open:
            with contextlib.suppress(Error):
                await self.call("ping", _decode.VOID, [], PROBE_SECONDS)
        return self.is_open

    def close_if_silent(self, seconds: float) -> None:
        if time.monotonic() - self._last_heard > seconds:
            # This process may have been frozen. A timer runs only after the event loop has read what is waiting.
            self._loop.call_later(0, self._close_unless_heard, self._last_heard)

    def _close_unless_heard(self, last_heard: float) -> None:
        if self._last_heard == last_heard:
            self.close("the broker has stopped sending heartbeats")

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        if self._closed_because is not None:
            self._transport.abort()

    def fail(self, error: Exception) -> None:
        self._cause = error
        self.close(f"connection lost: {error}")

    def connection_lost(self, error: Exception | None) -> None:
        self.is_closed_by_broker = error is None and self._closed_because is None
        self._cause = self._cause or error
        self._transport = None
        self.close(f"connection lost: {error}" if error else "the broker closed the connection")

    def data_received(self, data: bytes) -> None:
        self._last_heard = time.monotonic()
        self._parse(data if self._tls is None else self._decrypt(self._tls, data))

    def _decrypt(self, tls: Tls, data: bytes) -> bytes:
        was_established = tls.is_established
        try:
            plain = tls.decrypt(data)
        except ssl.SSLError as error:
            # The alert tells the broker what was wrong.
            self._write(tls.encrypt(b""))
            self.fail(error)
            return b""
        self._write(tls.encrypt(b""))
        if tls.is_established and not was_established:
            # `open` is waiting for this.
            self.deliver(memoryview(b""))
        return plain

    def _parse(self, data: bytes) -> None:
        buffer = self._buffer
        buffer += data
        while len(buffer) >= 4:
            end = 4 + int.from_bytes(buffer[:4], "big")
            if end > 4 + _MAX_FRAME_BYTES:
                return self.close("the reply is not from an HQueue broker")
            if self.admit is not None and not self.admit(end):
                return self.close("there is no room for the reply")
            if end > len(buffer):
                return
            with memoryview(buffer)[4:end] as frame:
                (self.receiver or self).deliver(frame)
            del buffer[:end]

    def _on_closed(self, reason: str) -> None:
        self._flush()
        transport, receiver = self._transport, self.receiver
        self._transport, self.receiver, self._buffer = None, None, bytearray()
        if transport is not None:
            transport.abort()
        if receiver is not None:
            receiver.on_closed(reason)

    def send(self, frame: bytes) -> None:
        if self._transport is None or self._cause is not None:
            return
        try:
            self._write(frame if self._tls is None else self._tls.encrypt(frame))
        except ssl.SSLError as error:
            self.fail(error)

    def _write(self, data: bytes) -> None:
        # asyncio would log writes to a lost connection from this thread.
        if data and self._transport is not None and self._loop is _runtime.loop() and not self._transport.is_closing():
            self._transport.write(data)

    def send_soon(self, frame: bytes) -> None:
        """Sends the frames of one turn of the event loop in one write."""
        if len(frame) > _MAX_JOINED_BYTES:
            self._flush()
            self.send(frame)
            return
        if not self._unsent:
            self._loop.call_soon(self._flush)
        self._unsent.append(frame)

    def _flush(self) -> None:
        if self._unsent:
            frames, self._unsent = self._unsent, []
            self.send(b"".join(frames))
