"""Finds or opens the connection that a client's queues share to a broker. Everything here runs on the I/O thread."""

import asyncio
import copy
from collections.abc import Awaitable, Callable
from typing import ClassVar

from . import _decode, _runtime
from ._connection import Connection
from ._errors import Error, NetworkError
from ._identity import UnverifiedError
from ._silence import Patience
from ._target import Target

_Key = tuple[str, str | None]


def _key(target: Target) -> _Key:
    return target.address, target.expected.cluster if target.expected else None


class Shared:
    """A connection with up to `limit` users at a time."""

    method: ClassVar[str]
    """The call that makes a connection shareable, and returns the limit."""

    def __init__(self, connection: Connection, limit: int) -> None:
        self.connection = connection
        self.target = connection.target
        self.is_retired = False
        self._limit = limit
        connection.receiver = self

    @property
    def has_room(self) -> bool:
        raise NotImplementedError

    def deliver(self, frame: memoryview) -> None:
        raise NotImplementedError

    def on_closed(self, reason: str) -> None:
        self.is_retired = True

    def retire(self) -> None:
        """Takes no further users. The connection closes after its last one."""
        self.is_retired = True


class Sharing[S: Shared]:
    """The shared connections of one kind. A broker gets another when they are full, so that no queue waits for room."""

    def __init__(self, kind: type[S], timeout: float, on_failure: Callable[[Target, Error], None] = lambda *_: None) -> None:
        self._kind = kind
        self._timeout = timeout
        self._on_failure = on_failure
        self._shared: dict[_Key, list[S]] = {}
        self._opening: dict[_Key, asyncio.Future[Error | None]] = {}

    async def find(
        self, choose: Callable[[], Target], connect: Callable[[], Awaitable[Connection]], patience: Patience | None = None
    ) -> S | Connection:
        """Returns a shared connection with room, which the caller must use before it awaits anything else.

        If the broker refuses to share, as for an expired token, this returns the ordinary connection on which it said so. `connect` may
        fail over to another broker, so `choose` is asked again after each wait.
        """
        while True:
            key = _key(choose())
            for each in self._shared.get(key, ()):
                if not each.is_retired and each.has_room:
                    return each
            if key not in self._opening:
                return await self._open_for_all(key, connect, patience)
            if error := await asyncio.shield(self._opening[key]):
                raise copy.copy(error)

    async def _open_for_all(self, key: _Key, connect: Callable[[], Awaitable[Connection]], patience: Patience | None) -> S | Connection:
        self._opening[key] = _runtime.loop().create_future()
        failure = None
        try:
            return await self._share(await connect(), patience)
        except Error as error:
            # The verification names the caller's queue, and may have failed only because of that.
            failure = None if isinstance(error, UnverifiedError) else copy.copy(error)
            raise
        finally:
            self._opening.pop(key).set_result(failure)

    async def _share(self, connection: Connection, patience: Patience | None) -> S | Connection:
        key = _key(connection.target)
        try:
            limit = await connection.call(self._kind.method, _decode.I32, [], self._timeout, patience)
            if not connection.is_open:
                raise connection.failure()
        except NetworkError as error:
            error.maybe_stored = False
            self._on_failure(connection.target, error)
            raise
        except Error:
            return connection
        self._shared = {at: kept for at, known in self._shared.items() if (kept := [each for each in known if not each.is_retired])}
        self._shared.setdefault(key, []).append(shared := self._kind(connection, max(1, limit)))
        return shared

    def retire(self, target: Target | None = None) -> None:
        """Retires the connections to one broker, or to all."""
        for key in [_key(target)] if target else list(self._shared):
            for each in self._shared.pop(key, ()):
                each.retire()
