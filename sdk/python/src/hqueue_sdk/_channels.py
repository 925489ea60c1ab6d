"""Carries the streams of several subscribers on one connection. Everything here runs on the I/O thread.

    | length of the rest: 4 | channel: 4 | a frame without its length, or nothing to close the channel |
"""

import struct

from ._connection import Connection
from ._link import Link
from ._sharing import Shared
from ._silence import Traffic

_MAX_NUMBER = (1 << 31) - 1
_header = struct.Struct(">II").pack


class Channels(Shared):
    method = "openChannels"

    def __init__(self, connection: Connection, limit: int) -> None:
        super().__init__(connection, limit)
        self._open: dict[int, Link] = {}
        self._counted: set[int] = set()
        """A channel counts against the limit until the broker has closed it too."""
        self._last_number = 0

    @property
    def has_room(self) -> bool:
        return len(self._counted) < self._limit and self._last_number < _MAX_NUMBER and not self.connection.is_stale

    def open(self) -> Link:
        """Channels must start in the order of their numbers, so the caller sends a frame before it awaits anything else."""
        number = self._last_number = self._last_number + 1
        self._counted.add(number)
        self._open[number] = _Channel(self, number)
        return self._open[number]

    def remove(self, number: int) -> None:
        del self._open[number]
        self.connection.send_soon(_header(4, number))
        if not self._open:
            self.connection.close()

    def deliver(self, frame: memoryview) -> None:
        if len(frame) < 4:
            self.connection.close("the broker sent a frame without a channel")
            return
        number = int.from_bytes(frame[:4], "big")
        channel = self._open.get(number)
        if len(frame) == 4:
            self._counted.discard(number)
            if channel is not None:
                channel.is_closed_by_broker = True
                channel.close("the broker closed the stream")
        elif channel is not None:
            with frame[4:] as rest:
                channel.deliver(rest)

    def on_closed(self, reason: str) -> None:
        super().on_closed(reason)
        for channel in list(self._open.values()):
            channel.close(reason)


class _Channel(Link):
    def __init__(self, channels: Channels, number: int) -> None:
        super().__init__(channels.target)
        self.is_reused = number > 1
        self._channels = channels
        self._number = number

    @property
    def traffic(self) -> Traffic:
        return self._channels.connection.traffic

    def send(self, frame: bytes) -> None:
        if self.is_open:
            self._channels.connection.send_soon(_header(len(frame), self._number) + frame[4:])

    def close_if_silent(self, seconds: float) -> None:
        self._channels.connection.close_if_silent(seconds)

    def retire(self) -> None:
        self._channels.retire()
        self.close()

    def _on_closed(self, reason: str) -> None:
        self._channels.remove(self._number)
