"""Carries the calls of several producers on one connection, whose replies come in any order. Everything here runs on the I/O thread."""

import asyncio
import contextlib
import time
from collections.abc import Sequence
from typing import Any, NamedTuple

from . import _decode, _encode, _runtime
from ._connection import PROBE_SECONDS, Connection
from ._errors import Error, NetworkError
from ._sharing import Shared
from ._silence import Patience, Silence
from ._watchdog import CHECK_SECONDS

_MAX_SEQUENCE = (1 << 31) - 1
_SWEEP_SECONDS = 0.1
_MAX_LONG_POLLS = 32
"""With more on one connection, a broker ends them early to make room."""


class _Call(NamedTuple):
    reply: asyncio.Future[bytes | Error]
    method: str
    started: float
    timeout: float
    patience: Patience | None

    def finish(self, outcome: bytes | Error) -> None:
        if not self.reply.cancelled():
            self.reply.set_result(outcome)


class Multiplexer(Shared):
    method = "reorderReplies"

    def __init__(self, connection: Connection, limit: int) -> None:
        super().__init__(connection, limit)
        self._loop = _runtime.loop()
        self._calls: dict[int, _Call] = {}
        """By sequence id. A cancelled call stays until its reply or its timeout, because the broker still counts it."""
        self._sequence = 0
        self._probe: asyncio.Task[None] | None = None
        self._is_sweep_scheduled = False
        self._silence = Silence(connection.traffic)

    @property
    def has_room(self) -> bool:
        return len(self._calls) < self._limit

    @property
    def needs_probe(self) -> bool:
        return self._probe is not None or (self.connection.is_stale and self._is_unused())

    def _is_unused(self) -> bool:
        return all(call.reply.cancelled() for call in self._calls.values())

    async def probe(self) -> bool:
        """Pings once for all callers, and returns whether the connection is still usable."""
        self._probe = self._probe or _runtime.spawn(self._ping())
        await asyncio.shield(self._probe)
        return not self.is_retired

    async def _ping(self) -> None:
        with contextlib.suppress(Error):
            await self.call("ping", _decode.VOID, [], PROBE_SECONDS)
        self._probe = None

    async def call(
        self, method: str, returns: _decode.Kind, arguments: Sequence[bytes], timeout: float, patience: Patience | None = None
    ) -> Any:
        self.connection.check_open()
        self._sequence = self._sequence % _MAX_SEQUENCE + 1
        self.connection.send_soon(_encode.call(method, *arguments, sequence_id=self._sequence))
        call = self._calls[self._sequence] = _Call(self._loop.create_future(), method, time.monotonic(), timeout, patience)
        self._schedule_sweep()
        if isinstance(outcome := await call.reply, Error):
            raise outcome
        return _decode.reply(outcome, method, returns)

    def deliver(self, frame: memoryview) -> None:
        reply = bytes(frame)
        if call := self._calls.pop(_decode.sequence_id(reply), None):
            call.finish(reply)
        # Only a retired connection has calls that timed out, and their replies may still come.
        elif not self.is_retired:
            self.connection.close("the broker answered a call that was not made")

    def on_closed(self, reason: str) -> None:
        super().on_closed(reason)
        for call in self._calls.values():
            call.finish(self.connection.failure())
        self._calls.clear()

    def retire(self) -> None:
        super().retire()
        if self._is_unused():
            self.connection.close()

    def _schedule_sweep(self) -> None:
        """One timer serves all calls, and it runs only while there are any."""
        if not self._is_sweep_scheduled:
            self._is_sweep_scheduled = True
            self._loop.call_later(_SWEEP_SECONDS, self._sweep)

    def _sweep(self) -> None:
        """A call that times out fails alone, but the connection may be at fault, so further calls get a new one."""
        self._is_sweep_scheduled = False
        now = time.monotonic()
        self._silence.add(_SWEEP_SECONDS, self.connection.traffic)
        self.is_retired |= self._silence.is_long
        for sequence, call in list(self._calls.items()):
            waited = min(now - call.started, call.timeout)
            if waited == call.timeout or (call.patience and call.patience.give_up(self._silence.seconds)):
                del self._calls[sequence]
                call.finish(NetworkError(f"{self.target.address}: no reply to {call.method} within {waited:.3g} s", maybe_stored=True))
                self.is_retired = True
        if self.is_retired:
            self.retire()
        if watchdog := self.connection.watchdog:
            is_late = any(now - call.started >= CHECK_SECONDS for call in self._calls.values())
            (watchdog.add if is_late else watchdog.discard)(self.connection)
        if self._calls:
            self._schedule_sweep()


class LongPolls(Multiplexer):
    """Carries only calls that the broker holds, because any other call could end them early."""

    def __init__(self, connection: Connection, limit: int) -> None:
        super().__init__(connection, min(limit, _MAX_LONG_POLLS))
