"""Where a producer sends a partition: to its owner if that is verified and reachable, and otherwise through the configured brokers."""

import asyncio
import contextlib
import logging
import math
import time

from . import _decode, _runtime
from ._brokers import Brokers
from ._errors import Error, ErrorCode, UnsupportedError, has_code, is_transient, needs_another_broker
from ._identity import UnverifiedError
from ._silence import Patience
from ._target import Target

_AVOID_OWNER_SECONDS = 30
_DOWN_SECONDS = 5
"""For this long after a failure, messages without a key avoid all partitions of its owner."""
_LOCATIONS_SECONDS = 1
_COUNT_SECONDS = 1
"""How long the partition count in a reply is used."""
_RECOUNT_TIMEOUT_SECONDS = 3


class Routes:
    def __init__(self, brokers: Brokers, queue: str, partitions: int) -> None:
        self.partitions = partitions
        self._brokers = brokers
        self._queue = queue
        self._owners: list[Target] = []
        self._names: list[str] = []
        """The advertised address of each partition's owner. Unlike `_owners`, it is known before any put is forwarded."""
        self._down_until: dict[str, float] = {}
        self._avoided_until: dict[str, float] = {}
        self._lacks_owner = False
        self._locate_after = 0.0
        self._count_expires = 0.0
        self._is_forbidden = False

    @property
    def may_share(self) -> bool:
        """A connection is replaced after each forbidden call, which would keep disturbing the other queues on it."""
        return self._brokers.has_many_queues and not self._is_forbidden

    @property
    def needs_recount(self) -> bool:
        """An idle producer gets no replies, so it would not notice that the queue has grown or was created again."""
        return time.monotonic() >= self._count_expires

    async def count(self, patience: Patience | None = None) -> None:
        self._names = await self._brokers.owners(self._queue, self.may_share, patience)
        self.partitions, self._lacks_owner = len(self._names), "" in self._names
        self._count_expires = time.monotonic() + _COUNT_SECONDS

    async def recount(self) -> None:
        try:
            await asyncio.wait_for(self.count(), _RECOUNT_TIMEOUT_SECONDS)
        except (Error, asyncio.TimeoutError):
            # The old count is kept until a batch is stored or none is left, so that an outage delays messages only once.
            self._count_expires = math.inf

    def note_idle(self) -> None:
        if self._count_expires == math.inf:
            self._count_expires = 0

    def owner(self, partition: int) -> Target | None:
        """Returns None for the configured brokers."""
        owner = self._owners[partition] if partition < len(self._owners) else None
        return owner if owner and owner.address and self._avoided_until.get(owner.address, 0) <= time.monotonic() else None

    def seems_up(self, partition: int) -> bool:
        if partition >= len(self._names):
            return True
        return bool(name := self._names[partition]) and self._down_until.get(name, 0) <= time.monotonic()

    def note_down(self, partition: int) -> None:
        if partition < len(self._names):
            self._down_until[self._names[partition]] = time.monotonic() + _DOWN_SECONDS

    def note_stored(self, result: _decode.Published) -> None:
        self._is_forbidden = False
        # A lower count comes from a new queue of the same name, or from a broker that has not seen added partitions yet.
        self._count_expires = 0 if result.partitions < self.partitions else time.monotonic() + _COUNT_SECONDS
        self.partitions = max(self.partitions, result.partitions)
        if time.monotonic() >= self._locate_after and (result.forwarded or self._lacks_owner):
            self._locate_after = math.inf
            _runtime.spawn(self._locate(result.forwarded), lambda _: self._owners.clear())

    def should_retry(self, owner: Target | None, error: Error) -> bool:
        """Notes a failure. An owner that is unreachable, untrusted or too old may still be reached through a configured broker."""
        self._is_forbidden |= has_code(error, ErrorCode.FORBIDDEN)
        if has_code(error, ErrorCode.INVALID, ErrorCode.NOT_FOUND):
            self._count_expires = 0
        if owner is None or not (needs_another_broker(error) or isinstance(error, UnsupportedError)):
            return is_transient(error)
        now = time.monotonic()
        self._avoided_until = {address: until for address, until in self._avoided_until.items() if until > now}
        if isinstance(error, UnverifiedError) and owner.address not in self._avoided_until:
            _runtime.log(logging.WARNING, "the producer for queue %r sends through the configured brokers: %s", self._queue, error)
        self._avoided_until[owner.address] = now + _AVOID_OWNER_SECONDS
        return True

    async def _locate(self, was_forwarded: bool) -> None:
        with contextlib.suppress(Error):
            identity, self._names = await self._brokers.locate(self._queue, self.may_share)
            self._lacks_owner = "" in self._names
            if was_forwarded:
                self._owners = [self._brokers.target(owner, identity) for owner in self._names]
        self._locate_after = time.monotonic() + _LOCATIONS_SECONDS
