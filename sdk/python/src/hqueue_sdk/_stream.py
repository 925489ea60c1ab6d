"""An attached consumer's stream to one broker."""

import time
from collections.abc import Callable

from . import _decode, _encode, _runtime
from ._connection import Connection
from ._encode import BOOL, STRUCT
from ._push import Push

_SILENT_INTERVALS = 5
_RESULTS_PER_FRAME = 512
"""With reasons of 1 KiB, these stay within a frame's limit of 1 MiB."""


class Stream:
    def __init__(self, connection: Connection, attached: _decode.Attached) -> None:
        self.address = attached.address
        self.owners = attached.owners
        self.connections = attached.connections
        self.connection = connection
        self.unanswered: dict[int, Push] = {}
        self._interval = max(1, attached.heartbeat_ms) / 1000
        self._results: list[bytes] = []

    async def read(self, on_push: Callable[["Stream", _decode.Pushed], None], on_change: Callable[["Stream"], None]) -> None:
        """Runs until the stream ends, and raises the reason. `on_change` follows cancellations, and new owners or connections."""
        self._beat()
        try:
            while True:
                frame = _decode.broker_frame(await self.connection.receive())
                if frame.owners is not None:
                    self.owners = frame.owners
                if frame.error is not None:
                    raise frame.error.public()
                self.connections = frame.connections or self.connections
                for push_id in frame.cancelled:
                    if push_id in self.unanswered:
                        self.unanswered[push_id].abandon()
                if frame.cancelled or frame.connections or frame.owners is not None:
                    on_change(self)
                for pushed in frame.pushes:
                    if pushed.id not in frame.cancelled:
                        on_push(self, pushed)
        finally:
            self.connection.close()
            for push in self.unanswered.values():
                push.abandon()

    def answer(self, push: Push) -> None:
        self.unanswered.pop(push.id, None)
        if not self._results:
            _runtime.loop().call_soon(self._send_results)
        self._results.append(push.result())

    def detach(self) -> None:
        self.connection.send(_encode.frame(_encode.number(2, BOOL, True)))

    def _send_results(self) -> None:
        results, self._results = self._results, []
        for start in range(0, len(results), _RESULTS_PER_FRAME):
            self.connection.send(_encode.frame(_encode.sequence(1, STRUCT, results[start : start + _RESULTS_PER_FRAME])))

    def _beat(self) -> None:
        if time.monotonic() - self.connection.last_heard > _SILENT_INTERVALS * self._interval:
            self.connection.close("the broker has stopped sending heartbeats")
        elif self.connection.is_open:
            self.connection.send(_encode.frame())
            _runtime.loop().call_later(0.8 * self._interval, self._beat)
