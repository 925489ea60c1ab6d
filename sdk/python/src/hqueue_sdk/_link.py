"""What a connection has in common with the parts of a shared one. Everything here runs on the I/O thread."""

import asyncio
from collections.abc import Sequence
from typing import Any, Protocol

from . import _decode, _encode, _runtime
from ._errors import NetworkError, network_error
from ._target import Target
from ._watchdog import CHECK_SECONDS, Watchdog


class Caller(Protocol):
    """Makes calls to one broker."""

    target: Target

    async def call(self, method: str, returns: _decode.Kind, arguments: Sequence[bytes], timeout: float) -> Any: ...

    def retire(self) -> None:
        """Keeps further work off the socket. The work that others have on it continues."""


class Link:
    """A connection or a channel. It sends and receives frames, for one call at a time or as a stream."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.address = target.address
        self.watchdog: Watchdog | None = None
        self.is_reused = False
        """Whether the socket was opened for another link, perhaps with earlier credentials."""
        self._loop = _runtime.loop()
        self._frames: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._closed_because: str | None = None
        self._cause: Exception | None = None

    @property
    def is_open(self) -> bool:
        return self._closed_because is None and self._loop is _runtime.loop()

    def send(self, frame: bytes) -> None:
        raise NotImplementedError

    def close_if_silent(self, seconds: float) -> None:
        """Closes the socket, with everything that shares it, if no byte has arrived for this long."""
        raise NotImplementedError

    def _on_closed(self, reason: str) -> None:
        raise NotImplementedError

    def close(self, reason: str = "connection closed") -> None:
        if self.is_open:
            self._closed_because = reason
            self._frames.put_nowait(None)
            self._on_closed(reason)

    def retire(self) -> None:
        self.close()

    def failure(self) -> NetworkError:
        """Returns the error for work that was in flight when the link closed."""
        return network_error(f"{self.address}: {self._closed_because}", self._cause, maybe_stored=True)

    def deliver(self, frame: memoryview) -> None:
        if self._closed_because is None:
            self._frames.put_nowait(bytes(frame))

    async def receive(self) -> bytes:
        frame = await self._frames.get()
        if frame is None:
            self._frames.put_nowait(None)
            raise self.failure()
        return frame

    async def call(self, method: str, returns: _decode.Kind, arguments: Sequence[bytes], timeout: float) -> Any:
        self.send(_encode.call(method, *arguments))
        return await self.reply(method, returns, timeout)

    async def reply(self, method: str, returns: _decode.Kind, timeout: float, waited: float = 0) -> Any:
        """Waits for the reply to a call that was sent `waited` seconds ago."""
        timer = self._loop.call_later(timeout - waited, self.close, f"no reply to {method} within {timeout:g} s")
        check = self._loop.call_later(CHECK_SECONDS - waited, self.watchdog.add, self) if self.watchdog else None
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
