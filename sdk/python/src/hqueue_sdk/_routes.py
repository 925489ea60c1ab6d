"""Where a producer sends a partition: to its owner if that is verified and reachable, and otherwise through the configured brokers."""

import asyncio
import contextlib
import itertools
import logging
import math
import os
import time
from collections.abc import Iterator

from . import _decode, _runtime
from ._brokers import Brokers
from ._errors import Error, ErrorCode, has_code, is_transient, needs_another_broker
from ._identity import UnverifiedError
from ._silence import Patience
from ._target import Target

_AVOID_OWNER_SECONDS = 30
_DOWN_SECONDS = 5
"""For this long after a failure, messages without a key avoid all partitions of its owner."""
_LATE_SECONDS = 0.5
"""A sync takes less. A batch that was sent to a frozen owner cannot move, whereas passing over a healthy one costs nothing."""
_LOCATIONS_SECONDS = 1
_COUNT_SECONDS = 1
"""How long the partition count in a reply is used."""
_RECOUNT_TIMEOUT_SECONDS = 3


def new_turns() -> Iterator[int]:
    """Starts at random, so that short-lived processes do not all choose the same partition."""
    return itertools.count(int.from_bytes(os.urandom(2), "big"))


class Routes:
    """It belongs to the I/O thread, but any thread can call `needs_lookup`, `name`, `seems_up`, `choose_partition` and `note_count`.

    With `is_pooled`, every call has a connection of its own to a configured broker. A job has no time to wait for an unreachable owner.
    """

    def __init__(self, brokers: Brokers, queue: str, partitions: int, *, is_pooled: bool = False) -> None:
        self.partitions = partitions
        self.brokers = brokers
        self.queue = queue
        self._owners: list[Target] = []
        self._names: list[str] = []
        """The advertised address of each partition's owner. Unlike `_owners`, it is known before any put is forwarded."""
        self._is_pooled = is_pooled
        self._names_expire = 0.0
        self._down_until: dict[int | str, float] = {}
        """By partition, and by owner."""
        self._unanswered: dict[object, tuple[str, float]] = {}
        """The owner of each call in flight, and when that call is late."""
        self._turns = new_turns()
        self._avoided_until: dict[str, float] = {}
        self._lacks_owner = False
        self._locate_after = 0.0
        self._count_expires = 0.0
        self._is_forbidden = False

    @property
    def may_share(self) -> bool:
        """A connection is replaced after each forbidden call, which would keep disturbing the other queues on it."""
        return self.brokers.has_many_queues and not (self._is_forbidden or self._is_pooled)

    @property
    def needs_recount(self) -> bool:
        """An idle producer gets no replies, so it would not notice that the queue has grown or was created again."""
        return time.monotonic() >= self._count_expires

    def needs_lookup(self) -> bool:
        return time.monotonic() >= self._names_expire

    def expire(self) -> None:
        self._names_expire = 0

    async def count(self, patience: Patience | None = None) -> None:
        self._names = await self.brokers.owners(self.queue, self.may_share, patience)
        self.partitions, self._lacks_owner = len(self._names), "" in self._names
        self._count_expires = time.monotonic() + _COUNT_SECONDS
        self._names_expire = self._count_expires if self._lacks_owner else math.inf

    async def recount(self) -> None:
        try:
            await asyncio.wait_for(self.count(), _RECOUNT_TIMEOUT_SECONDS)
        except (TimeoutError, Error):
            # The old count is kept until a batch is stored or none is left, so that an outage delays messages only once.
            self._count_expires = math.inf

    def note_idle(self) -> None:
        if self._count_expires == math.inf:
            self._count_expires = 0

    def owner(self, partition: int) -> Target | None:
        """Returns None for the configured brokers."""
        owner = self._owners[partition] if partition < len(self._owners) else None
        return owner if owner and owner.address and self._avoided_until.get(owner.address, 0) <= time.monotonic() else None

    def name(self, partition: int) -> str:
        """Returns the owner's address, which is empty if it has none. An added partition counts as one of the others until it is looked up."""
        names = self._names
        return names[partition % len(names)] if names else ""

    def seems_up(self, partition: int) -> bool:
        now = time.monotonic()
        name = self.name(partition)
        if self._unanswered and any(owner == name and due <= now for owner, due in self._unanswered.copy().values()):
            return False
        return bool(name) and self._down_until.get(name, 0) <= now and self._down_until.get(partition, 0) <= now

    def choose_partition(self, turns: Iterator[int] | None = None) -> int:
        """Takes the partitions in turn. If all seem to be down, it prefers one that has an owner and has not failed itself."""
        count = self.partitions
        turns = turns or self._turns
        first = next(turns)
        fallback = first % count
        for turn in range(first, first + count):
            partition = turn % count
            if self.seems_up(partition):
                return partition
            if self.name(partition) and self._down_until.get(partition, 0) <= time.monotonic():
                fallback = partition
            next(turns)
        return fallback

    def note_sent(self, call: object, partition: int) -> None:
        self._unanswered[call] = (self.name(partition), time.monotonic() + _LATE_SECONDS)

    def note_ended(self, call: object) -> None:
        del self._unanswered[call]

    def note_down(self, partition: int) -> None:
        until = time.monotonic() + _DOWN_SECONDS
        self._down_until[partition] = until
        self._down_until[self.name(partition)] = until
        self.expire()

    def note_count(self, partitions: int) -> None:
        if partitions == self.partitions:
            self._count_expires = time.monotonic() + _COUNT_SECONDS
        elif partitions:
            # A lower count comes from a new queue of the same name, or from a broker that has not seen added partitions yet.
            self._count_expires = 0
            self.expire()

    def note_stored(self, result: _decode.Published) -> None:
        self._is_forbidden = False
        self.note_count(result.partitions)
        self.partitions = max(self.partitions, result.partitions)
        if not self._is_pooled and time.monotonic() >= self._locate_after and (result.forwarded or self._lacks_owner):
            self._locate_after = math.inf
            _runtime.spawn(self._locate(result.forwarded), lambda _: self._owners.clear())

    def should_retry(self, owner: Target | None, error: Error) -> bool:
        """Notes a failure. An owner that is unreachable or untrusted may still be reached through a configured broker."""
        self._is_forbidden |= has_code(error, ErrorCode.FORBIDDEN)
        if has_code(error, ErrorCode.INVALID, ErrorCode.NOT_FOUND):
            self._count_expires = 0
        if owner is None or not needs_another_broker(error):
            return is_transient(error)
        now = time.monotonic()
        self._avoided_until = {address: until for address, until in self._avoided_until.items() if until > now}
        if isinstance(error, UnverifiedError) and owner.address not in self._avoided_until:
            _runtime.log(logging.WARNING, "the producer for queue %r sends through the configured brokers: %s", self.queue, error)
        self._avoided_until[owner.address] = now + _AVOID_OWNER_SECONDS
        return True

    async def _locate(self, was_forwarded: bool) -> None:
        with contextlib.suppress(Error):
            identity, self._names = await self.brokers.locate(self.queue, self.may_share)
            self._lacks_owner = "" in self._names
            if was_forwarded:
                self._owners = [self.brokers.target(owner, identity) for owner in self._names]
        self._locate_after = time.monotonic() + _LOCATIONS_SECONDS
