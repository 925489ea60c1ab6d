"""What a connection has in common with the parts of a shared one. Everything here runs on the I/O thread."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from . import _decode, _encode, _runtime
from ._errors import NetworkError, network_error
from ._silence import Patience, Silence, Traffic
from ._target import Target
from ._watchdog import CHECK_SECONDS, Watchdog


class Caller(Protocol):
    """Makes calls to one broker."""

    target: Target

    async def call(
        self, method: str, returns: _decode.Kind, arguments: Sequence[bytes], timeout: float, patience: Patience | None = None
    ) -> Any: ...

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
        self.is_closed_by_broker = False
        """Whether the broker has ended it normally, as opposed to a reset, a timeout or a call of `close`."""
        self._loop = _runtime.loop()
        self._frames: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._on_frame: Callable[[bytes], None] = self._frames.put_nowait
        self._closed_because: str | None = None
        self._cause: Exception | None = None
        self._check: asyncio.TimerHandle | None = None

    @property
    def is_open(self) -> bool:
        return self._closed_because is None and self._loop is _runtime.loop()

    @property
    def traffic(self) -> Traffic:
        raise NotImplementedError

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

    def check_open(self) -> None:
        """Raises the error for a call that was never written."""
        if not self.is_open:
            raise network_error(f"{self.address}: {self._closed_because}", self._cause)

    def deliver(self, frame: memoryview) -> None:
        if self._closed_because is None:
            self._on_frame(bytes(frame))

    async def receive_all(self, handle: Callable[[bytes], None]) -> None:
        """Handles each frame as it is read, which saves a turn of the event loop. Raises what `handle` raises, or why the link closed."""
        errors: list[Exception] = []

        def on_frame(frame: bytes) -> None:
            try:
                handle(frame)
            except Exception as error:  # noqa: BLE001 - raised below
                errors.append(error)
                self.close()

        while not self._frames.empty():
            handle(await self.receive())
        self._on_frame = on_frame
        await self._frames.get()
        self._on_frame = self._frames.put_nowait
        raise errors[0] if errors else self.failure()

    async def receive(self) -> bytes:
        frame = await self._frames.get()
        if frame is None:
            self._frames.put_nowait(None)
            raise self.failure()
        return frame

    async def call(
        self, method: str, returns: _decode.Kind, arguments: Sequence[bytes], timeout: float, patience: Patience | None = None
    ) -> Any:
        self.check_open()
        self.send(_encode.call(method, *arguments))
        return await self.reply(method, returns, timeout, patience)

    async def reply(self, method: str, returns: _decode.Kind, timeout: float, patience: Patience | None, waited: float = 0) -> Any:
        """Waits for the reply to a call that was sent `waited` seconds ago."""
        timer = self._loop.call_later(timeout - waited, self.close, f"no reply to {method} within {timeout:g} s")
        if self.watchdog or patience:
            self._check = self._loop.call_later(CHECK_SECONDS - waited, self._on_late, method, patience, Silence(self.traffic))
        try:
            return _decode.reply(await self.receive(), method, returns)
        except (NetworkError, asyncio.CancelledError):
            self.close()
            raise
        finally:
            timer.cancel()
            if self._check:
                self._check.cancel()
            if self.watchdog:
                self.watchdog.discard(self)

    def _on_late(self, method: str, patience: Patience | None, silence: Silence) -> None:
        if self.watchdog:
            self.watchdog.add(self)
        if patience is None:
            return
        silence.add(CHECK_SECONDS, self.traffic)
        if patience.give_up(silence.seconds):
            self.close(f"no reply to {method} within {silence.seconds:g} s")
        else:
            self._check = self._loop.call_later(CHECK_SECONDS, self._on_late, method, patience, silence)
