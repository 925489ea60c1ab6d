"""The recent results of a worker, which a broker may lose in a crash. sdk/protocol.md has the rules.

A result starts in the `Recent` list of its stream, and normally expires there. If the stream is lost, the result moves to `Unconfirmed`, which
every broker is told. The next push of its partition shows which broker needed it, so it moves to that stream's list in case of a second crash.

Forgetting a result only repeats a job, whereas a wrong result loses one. Everything here runs on the I/O thread.
"""

import itertools
import struct
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from . import _encode, _fields, _job_id, _reason
from ._encode import BOOL, I16, I32, I64, STOP
from ._message import Message

MAX_BYTES = 768 << 10
"""This leaves a quarter of a frame for the rest of a registration."""
_RECENT_SECONDS = 15
"""This covers the time until a dead connection is noticed, and the age of the broker's last checkpoint."""
_UNCONFIRMED_SECONDS = 600
"""A partition may never push to this worker again, so its results are dropped after this much time with an open stream."""
_MAX_WEIGHT = 100_000
"""This bounds the memory of a list. A consumed message weighs 1."""
_FAILURE_WEIGHT = 25
"""With its reason, a failure takes as many bytes as this many runs."""
_MAX_REASON_BYTES = 256
_SUCCEEDED = _encode.number(_fields.FINISHED_JOBS_SUCCEEDED, BOOL, True)
_RUN = struct.Struct(">qhH")
_pack_run = _RUN.pack

Result = tuple[float, int, int, int, bytes, bytes]
"""The time, weight, partition, epoch, runs of ids, and further encoded fields. The garbage collector skips only plain tuples."""
_TIME: Final = 0
_WEIGHT: Final = 1
_PARTITION: Final = 2
_RUNS: Final = 4


def consumed(now: float, partition: int, epoch: int, messages: Sequence[Message]) -> Result:
    return now, len(messages), partition, epoch, _runs(messages), b""


def succeeded(now: float, partition: int, epoch: int, messages: Sequence[Message]) -> Result:
    return now, len(messages), partition, epoch, _runs(messages), _SUCCEEDED


def failed(now: float, partition: int, epoch: int, message: Message, failure: int, reason: str) -> Result:
    fields = (
        _encode.number(_fields.FINISHED_JOBS_FAILURE, I32, failure)
        + _encode.number(_fields.FINISHED_JOBS_ATTEMPT, I32, message.attempt)
        + _encode.string(_fields.FINISHED_JOBS_REASON, _reason.shortened(reason, _MAX_REASON_BYTES) or None)
    )
    return now, _FAILURE_WEIGHT, partition, epoch, _runs([message]), fields


def _runs(messages: Sequence[Message]) -> bytes:
    """Encodes the ids of at least one message. Each run has a timestamp (8 bytes), its first sequence number (2) and a count (2)."""
    runs = []
    current = messages[0]._id
    timestamp = current.timestamp
    start = current.sequence
    end = start
    for message in messages:
        current = message._id
        if current.sequence != end or current.timestamp != timestamp:
            runs.append(_pack_run(timestamp, start, end - start))
            timestamp = current.timestamp
            start = current.sequence
            end = start
        end += 1
    runs.append(_pack_run(timestamp, start, end - start))
    return b"".join(runs)


def _entry(partition: int, epoch: int, runs: bytes, fields: bytes) -> bytes:
    return (
        _encode.number(_fields.FINISHED_JOBS_PARTITION_ID, I16, partition)
        + _encode.number(_fields.FINISHED_JOBS_EPOCH, I64, epoch)
        + _encode.string(_fields.FINISHED_JOBS_RUNS, runs)
        + fields
        + STOP
    )


_EMPTY_ENTRY_BYTES = len(_entry(0, 0, b"", b""))


def encode(results: Sequence[Result], room: int = MAX_BYTES) -> list[bytes]:
    """Returns TFinishedJobs for the last of the results that fit in `room` bytes."""
    failures: deque[bytes] = deque()
    successes: dict[tuple[int, int, bytes], list[bytes]] = {}
    for _, _, partition, epoch, runs, fields in reversed(results):
        room -= len(runs)
        if (partition, epoch, fields) not in successes:
            room -= _EMPTY_ENTRY_BYTES + len(fields)
        if room < 0:
            break
        if fields in (b"", _SUCCEEDED):
            successes.setdefault((partition, epoch, fields), []).append(runs)
        else:
            failures.appendleft(_entry(partition, epoch, runs, fields))
    merged = [_entry(partition, epoch, b"".join(reversed(parts)), fields) for (partition, epoch, fields), parts in successes.items()]
    return [*failures, *merged]


class Recent:
    """A bounded list of results, oldest first. It drops the expired ones whenever it is used, so it needs no timer."""

    def __init__(self) -> None:
        self._results: deque[Result] = deque()
        self._weight = 0

    def add(self, result: Result) -> None:
        results = self._results
        results.append(result)
        self._weight += result[_WEIGHT]
        oldest = result[_TIME] - _RECENT_SECONDS
        while self._weight > _MAX_WEIGHT or (results and results[0][_TIME] < oldest):
            self._weight -= results.popleft()[_WEIGHT]

    def current(self, now: float) -> list[Result]:
        return [each for each in self._results if each[_TIME] >= now - _RECENT_SECONDS]


class Unconfirmed:
    """The results that belong to no open stream. They age only while some stream is open."""

    def __init__(self) -> None:
        self.by_partition: dict[int, list[tuple[float, Result]]] = {}
        """Each result follows the time of `_clock` at which it was added."""
        self._paused_at: float | None = None
        self._paused_seconds = 0.0

    def set_paused(self, is_paused: bool, now: float) -> None:
        """Stops or continues the ageing of the results."""
        self._paused_seconds = now - self._clock(now)
        self._paused_at = now if is_paused else None

    def add(self, result: Result) -> None:
        """Adds the answer to a named job. There are few of these, so the limit can wait until the list is next read or merged."""
        self._insert(self._clock(result[_TIME]), result)

    def merge(self, results: Iterable[Result], now: float) -> None:
        """Adds the results of a lost stream."""
        for each in results:
            self._insert(self._clock(now), each)
        kept = self._younger_than(_UNCONFIRMED_SECONDS, now)
        self.by_partition = {}
        for added, each in kept:
            self._insert(added, each)

    def has_any(self, now: float) -> bool:
        oldest = self._clock(now) - _UNCONFIRMED_SECONDS
        self.by_partition = {partition: entries for partition, entries in self.by_partition.items() if entries[-1][0] >= oldest}
        return bool(self.by_partition)

    def current(self, now: float) -> list[Result]:
        return [each for _, each in self._younger_than(_UNCONFIRMED_SECONDS, now)]

    def unreported(self, now: float) -> list[str]:
        """Returns the ids of the jobs whose results no broker has had for long enough to store them."""
        return [
            _job_id.of_stored(each[_PARTITION], timestamp, sequence)
            for _, each in self._younger_than(_RECENT_SECONDS, now)
            for timestamp, first, count in _RUN.iter_unpack(each[_RUNS])
            for sequence in range(first, first + count)
        ]

    def confirm(self, partition: int, recent: Recent, now: float) -> None:
        """Moves the results of a partition to the list of the stream that has pushed it."""
        oldest = self._clock(now) - _UNCONFIRMED_SECONDS
        for added, each in self.by_partition.pop(partition):
            if added >= oldest:
                recent.add((now, *each[1:]))

    def _clock(self, now: float) -> float:
        return (now if self._paused_at is None else self._paused_at) - self._paused_seconds

    def _insert(self, added: float, result: Result) -> None:
        self.by_partition.setdefault(result[_PARTITION], []).append((added, result))

    def _younger_than(self, seconds: float, now: float) -> list[tuple[float, Result]]:
        """Returns the newest such entries that are within the limit, oldest first."""
        oldest = self._clock(now) - seconds
        entries = sorted(itertools.chain.from_iterable(self.by_partition.values()), key=lambda entry: (entry[0], entry[1][_TIME]))
        kept = []
        weight = 0
        for added, each in reversed(entries):
            weight += each[_WEIGHT]
            if added < oldest or weight > _MAX_WEIGHT:
                break
            kept.append((added, each))
        return kept[::-1]
