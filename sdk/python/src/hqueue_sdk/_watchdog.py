"""Tells a frozen broker from a slow call, by pinging the broker on another connection."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol

from . import _runtime
from ._errors import Error
from ._target import Target

CHECK_SECONDS = 0.5
"""How long a call waits before its broker is pinged, and the pause between pings."""
PATIENCE_SECONDS = 2.5


class Watched(Protocol):
    """A connection that is waiting for a reply."""

    target: Target

    def close(self, reason: str) -> None: ...


class Watchdog:
    """Closes the connections with a late reply if their broker is silent. One task per broker runs while there are any."""

    def __init__(self, ping: Callable[[Target], Awaitable[None]]) -> None:
        self._ping = ping
        self._late: dict[Target, set[Watched]] = {}
        self.answering: set[Target] = set()
        """The brokers that owe a late reply, but have answered their last ping."""

    def add(self, connection: Watched) -> None:
        if connection.target not in self._late:
            self._late[connection.target] = set()
            _runtime.spawn(self._watch(connection.target), lambda _: self._late.pop(connection.target))
        self._late[connection.target].add(connection)

    def discard(self, connection: Watched) -> None:
        if late := self._late.get(connection.target):
            late.discard(connection)

    async def _watch(self, target: Target) -> None:
        while late := self._late[target]:
            try:
                await asyncio.wait_for(self._ping(target), PATIENCE_SECONDS)
                self.answering.add(target)
            except Error:
                # A broker that refuses the ping or its connection is not frozen.
                self.answering.discard(target)
            except TimeoutError:
                self.answering.discard(target)
                for connection in late:
                    connection.close(f"no reply to ping within {PATIENCE_SECONDS:g} s")
            await asyncio.sleep(CHECK_SECONDS)
        self.answering.discard(target)
        del self._late[target]
