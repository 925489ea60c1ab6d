"""Jobs that have lost their stream or their owner. A worker lets them run, and names them to every broker that it is attached to."""

import time
from collections.abc import Callable

from . import _encode, _fields, _job_id
from ._encode import BOOL, I16, I32, I64, STOP, STRUCT
from ._push import Push
from ._stream import Stream

_KEEP_RESULT_SECONDS = 600
_MAX_JOBS = 12_000
"""More than a worker has slots, and few enough for a registration. Beyond it the names of finished jobs are forgotten."""


def _withdrawal(job_id: int) -> bytes:
    return (
        _encode.number(_fields.PUSH_RESULT_PUSH_ID, I64, job_id)
        + _encode.number(_fields.PUSH_RESULT_CONSUMED, I32, 0)
        + _encode.number(_fields.PUSH_RESULT_KEPT, I32, 0)
        + STOP
    )


class _Orphan:
    def __init__(self, push: Push) -> None:
        self.id = push.id
        self.partition = push.partition
        self.ids = [message.id for message in push.held()]
        self.epoch = push.epoch
        self.has_ended = False
        self.result = b""
        self.finished_at = 0.0
        self._attempt = push.held()[0].attempt
        self._since = push.since

    def name(self) -> bytes:
        """Returns the encoded TRunningJob."""
        ids = [
            _encode.number(_fields.MESSAGE_ID_TIMESTAMP, I64, each.timestamp)
            + _encode.number(_fields.MESSAGE_ID_SEQUENCE_ID, I16, each.sequence)
            + STOP
            for each in self.ids
        ]
        running_ms = round(1000 * ((self.finished_at or time.monotonic()) - self._since))
        head = (
            _encode.number(_fields.RUNNING_JOB_PUSH_ID, I64, self.id)
            + _encode.number(_fields.RUNNING_JOB_PARTITION_ID, I16, self.partition)
            + _encode.sequence(_fields.RUNNING_JOB_IDS, STRUCT, ids)
        )
        return (
            head
            + _encode.number(_fields.RUNNING_JOB_RUNNING_MS, I64, running_ms)
            + _encode.number(_fields.RUNNING_JOB_ATTEMPT, I32, self._attempt)
            + _encode.number(_fields.RUNNING_JOB_EPOCH, I64, self.epoch or None)
            + _encode.number(_fields.RUNNING_JOB_ENDED, BOOL, self.has_ended or None)
            + STOP
        )


class Orphans:
    """Each orphan has one negative id on all streams. Everything here runs on the I/O thread."""

    def __init__(self) -> None:
        self.streams: set[Stream] = set()
        """The open streams whose brokers know the worker protocol."""
        self._last_id = 0
        self._running: dict[Push, _Orphan] = {}
        self._finished: list[_Orphan] = []

    def has_any(self) -> bool:
        return bool(self._current())

    def has_running(self) -> bool:
        return any(not push.job.is_abandoned for push in self._running)

    def names(self) -> dict[int, bytes]:
        """Returns the jobs for a new stream's registration."""
        return {orphan.id: orphan.name() for orphan in self._current()}

    def ended_without_epoch(self) -> list[str]:
        """Returns the ids of the jobs whose results can be reported only under their names."""
        ended = [orphan for orphan in self._current() if orphan.has_ended and not orphan.epoch]
        return [_job_id.of_stored(orphan.partition, each.timestamp, each.sequence) for orphan in ended for each in orphan.ids]

    def introduce(self, stream: Stream, registered: set[int]) -> None:
        """Tells a new stream the results, and the jobs that its registration did not have."""
        self.streams.add(stream)
        for orphan in self._current():
            if orphan.id not in registered:
                stream.name(orphan.name())
            if orphan.result:
                stream.report(orphan.result)
        # The broker must not wait for a job that was forgotten while it was being registered.
        for job_id in registered - {orphan.id for orphan in self._current()}:
            stream.report(_withdrawal(job_id))

    def add(self, push: Push, has_ended: bool = False) -> None:
        push.id = self._last_id = self._last_id - 1
        orphan = self._running[push] = _Orphan(push)
        orphan.has_ended = has_ended
        del self._finished[: max(0, len(self._running) + len(self._finished) - _MAX_JOBS)]
        for stream in self.streams:
            stream.name(orphan.name())

    def finish(self, push: Push) -> None:
        orphan = self._running.pop(push)
        orphan.has_ended = True
        orphan.result, orphan.finished_at = push.result(), time.monotonic()
        for stream in self.streams:
            stream.report(orphan.result)
        if not push.job.is_abandoned:
            self._finished.append(orphan)

    def name_again(self, stream: Stream, job_id: int) -> None:
        """A broker forgets a job that has moved, although its partition may come back."""
        for orphan in self._current():
            if orphan.id == job_id:
                stream.name(orphan.name())
                if orphan.result:
                    stream.report(orphan.result)

    def cancel(self, origin: Stream, job_id: int) -> Push | None:
        """Returns the job if it is still running."""
        self._finished = [orphan for orphan in self._finished if orphan.id != job_id]
        for push in self._running:
            if push.id == job_id:
                push.abandon()
                for stream in self.streams - {origin}:
                    stream.report(_withdrawal(job_id))
                return push
        return None

    def note_push(self, new: Push, on_abandoned: Callable[[Push], None]) -> None:
        """A push shows that its partition's owner has been told the results. If it repeats a job, the owner has not adopted that job."""
        if self._finished and new.messages:
            self._finished = [orphan for orphan in self._finished if orphan.partition != new.partition]
        if not self._running:
            return
        ids = {message.id for message in new.messages}
        for push, orphan in self._running.items():
            if orphan.partition == new.partition and not ids.isdisjoint(orphan.ids):
                push.abandon()
                on_abandoned(push)

    def _current(self) -> list[_Orphan]:
        self._finished = [orphan for orphan in self._finished if time.monotonic() - orphan.finished_at < _KEEP_RESULT_SECONDS]
        return [*(orphan for push, orphan in self._running.items() if not push.job.is_abandoned), *self._finished]
