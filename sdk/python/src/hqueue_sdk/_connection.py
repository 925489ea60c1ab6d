"""A connection to a broker. Everything here runs on the I/O thread."""

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Protocol, cast

from . import _decode, _runtime
from ._errors import Error
from ._link import Link
from ._target import Target

PROBE_SECONDS = 2
_STALE_SECONDS = 2
_MAX_FRAME_BYTES = (32 << 20) + 4
"""This includes the number of a channel."""
_MAX_JOINED_BYTES = 64 << 10
"""Copying a larger frame would cost more than a write of its own."""


class Receiver(Protocol):
    def deliver(self, frame: memoryview) -> None:
        """The view is valid only during this call."""

    def on_closed(self, reason: str) -> None: ...


class Connection(Link, asyncio.Protocol):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self.admit: Callable[[int], bool] | None = None
        """Is asked whether there is room for a frame of this size while it arrives. If not, the connection is closed."""
        self.receiver: Receiver | None = None
        """Takes the frames of a shared connection."""
        self._last_heard = time.monotonic()
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self._unsent: list[bytes] = []

    @property
    def is_stale(self) -> bool:
        """Whether a load balancer may have forgotten the connection without telling either side."""
        return time.monotonic() - self._last_heard > _STALE_SECONDS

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

    def connection_lost(self, error: Exception | None) -> None:
        self._cause, self._transport = error, None
        self.close(f"connection lost: {error}" if error else "the broker closed the connection")

    def data_received(self, data: bytes) -> None:
        self._last_heard = time.monotonic()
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
        # asyncio would log writes to a lost connection from this thread.
        if self._transport is not None and self._loop is _runtime.loop() and not self._transport.is_closing():
            self._transport.write(frame)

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
