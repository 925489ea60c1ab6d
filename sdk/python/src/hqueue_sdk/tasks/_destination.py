"""What one process knows about the queue to which it sends jobs. Any thread can call the methods that are not async, without a lock."""

import asyncio
import contextlib
import itertools
import math
import os
import time
from collections import Counter, deque
from collections.abc import Iterator

from .. import _create, _encode, _fields
from .._brokers import Brokers
from .._encode import I64
from .._errors import Error, ErrorCode, NetworkError, has_code
from .._silence import Patience

MIN_TIMEOUT_SECONDS = 1
"""A healthy broker needs time to sync a put, even if the application wants no retries."""
_COUNT_SECONDS = 1
"""docs/protocol.md allows a partition count to place keys for this long."""
_AVOID_SECONDS = 5
"""Few jobs then wait for a dead broker, and one that is back soon gets its share again."""
_LATE_SECONDS = 0.25
"""A sync takes less. A job that was sent to a frozen owner cannot move, whereas passing over a healthy one costs nothing."""
_MAX_CALLS_WHILE_DOWN = 16
"""A call for a partition that is down waits for seconds. This leaves most of the client's connections to the other partitions."""
_MAX_NUMBERINGS = 64
"""A client has no more calls in flight than this."""


class Numbering:
    """A producer id with its sequence numbers. It has one user at a time, so a batch that is being retried holds up no other caller."""

    def __init__(self) -> None:
        self._id = _encode.string(_fields.PUBLISH_REQUEST_PRODUCER_ID, os.urandom(16))
        self._last: Counter[int] = Counter()

    def next_fields(self, partition: int) -> bytes:
        self._last[partition] += 1
        return self._id + _encode.number(_fields.PUBLISH_REQUEST_SEQUENCE_NUMBER, I64, self._last[partition])


class Destination:
    def __init__(self, brokers: Brokers, queue: str, spec: _create.Spec, retry_for: float) -> None:
        self.brokers = brokers
        self.queue = queue
        self.retry_for = retry_for
        self.time_limit = max(retry_for, MIN_TIMEOUT_SECONDS) if retry_for else brokers.timeout
        """After this time, even a try that is in progress is given up."""
        self.owners: list[str] = []
        """The address of each partition's owner, which is empty if it has none. The list is replaced, and never changed."""
        self.numberings: deque[Numbering] = deque(maxlen=_MAX_NUMBERINGS)
        """Those that are not in use. The last is taken first, because the broker keeps an entry for each one that it sees."""
        self._spec = spec
        self._owners_expire = 0.0
        self._count_expires = 0.0
        self._avoided_until: dict[int | str, float] = {}
        """By partition, and by owner."""
        self._unanswered: dict[object, tuple[str, float]] = {}
        """The owner of each call for which the I/O thread is waiting, and when that call is late."""
        self._calls_while_down = asyncio.Semaphore(_MAX_CALLS_WHILE_DOWN)
        self._turns = itertools.count(int.from_bytes(os.urandom(2), "big"))

    def take_numbering(self) -> Numbering:
        try:
            return self.numberings.pop()
        except IndexError:
            return Numbering()

    def needs_lookup(self, has_keys: bool) -> bool:
        now = time.monotonic()
        return now >= self._owners_expire or (has_keys and now >= self._count_expires)

    async def look_up(self, patience: Patience) -> None:
        try:
            self.owners = await self.brokers.owners(self.queue, patience=patience)
        except Error as error:
            if not has_code(error, ErrorCode.NOT_FOUND):
                raise
            await self.create()
            self.owners = await self.brokers.owners(self.queue, patience=patience)
        now = time.monotonic()
        self._count_expires = now + _COUNT_SECONDS
        self._owners_expire = math.inf if all(self.owners) else self._count_expires
        self._avoided_until = {each: until for each, until in self._avoided_until.items() if until > now}

    async def create(self) -> None:
        await _create.ensure(self.brokers, self.queue, self._spec)

    def choose_partition(self, owners: list[str]) -> int:
        """Takes the partitions in turn. If all seem to be down, it prefers one that has an owner and has not failed itself."""
        now = time.monotonic()
        avoided = self._avoided_until
        late = {owner for owner, due in self._unanswered.copy().values() if due <= now} if self._unanswered else ()
        first = next(self._turns)
        fallback = None
        for turn in range(first, first + len(owners)):
            partition = turn % len(owners)
            if owners[partition] and avoided.get(partition, 0) <= now:
                if avoided.get(owners[partition], 0) <= now and owners[partition] not in late:
                    return partition
                fallback = partition
            next(self._turns)
        return first % len(owners) if fallback is None else fallback

    @contextlib.contextmanager
    def waiting_for(self, owner: str) -> Iterator[None]:
        """Jobs without a key prefer other owners while this call is late."""
        call = object()
        self._unanswered[call] = (owner, time.monotonic() + _LATE_SECONDS)
        try:
            yield
        finally:
            del self._unanswered[call]

    def permit(self, owner: str) -> contextlib.AbstractAsyncContextManager[None]:
        """The I/O thread holds this during a call for the owner's partitions."""
        is_up = owner and self._avoided_until.get(owner, 0) <= time.monotonic()
        return contextlib.nullcontext() if is_up else self._calls_while_down

    def note_count(self, partitions: int) -> None:
        if partitions == len(self.owners):
            self._count_expires = time.monotonic() + _COUNT_SECONDS
        elif partitions:
            self.expire()

    def avoid(self, partition: int) -> None:
        """This runs on the I/O thread."""
        until = time.monotonic() + _AVOID_SECONDS
        self._avoided_until[partition] = until
        if partition < len(self.owners):
            self._avoided_until[self.owners[partition]] = until
        self.expire()

    def expire(self) -> None:
        self._owners_expire = 0

    def timed_out(self) -> Error:
        return NetworkError(f"{self.brokers.preferred}: no reply within {self.time_limit:g} s")
