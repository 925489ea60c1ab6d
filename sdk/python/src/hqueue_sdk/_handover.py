"""Tells the brokers what a worker has done on streams that have ended. Everything here runs on the I/O thread."""

import math
import time
from typing import NamedTuple

from . import _finished
from ._orphans import Orphans
from ._push import Push
from ._stream import Stream

_MAX_PAUSE_SECONDS = 0.25
"""An owner waits only 3 s to hear from its workers."""
_LINGER_SECONDS = 5
"""A broker restarts within this time, and it is well below the grace period of a process manager."""


class Report(NamedTuple):
    """What a registration says about earlier streams."""

    running: dict[int, bytes]
    finished: list[_finished.Result]
    losses: int
    """How many streams had been lost when it was made."""


class Handover:
    def __init__(self, orphans: Orphans) -> None:
        self.unconfirmed = _finished.Unconfirmed()
        self.last_job_ended = -math.inf
        self._orphans = orphans
        self._losses = 0
        self._is_owed = False
        """There are results, and no stream was left to take them."""

    def pause(self, backoff: float) -> float:
        """Returns how long to wait between attempts to attach."""
        return min(backoff, _MAX_PAUSE_SECONDS) if self._has_any() else backoff

    def seconds_to_linger(self) -> float:
        """Returns how much longer a worker that is leaving should try to report its results."""
        if not (self._is_owed and self._has_any()):
            return 0
        return max(0, self.last_job_ended + _LINGER_SECONDS - time.monotonic())

    def unreported(self) -> list[str]:
        """Returns the ids of the finished jobs whose results may have reached no broker, newest first."""
        if not self._is_owed:
            return []
        ids = self.unconfirmed.unreported(time.monotonic()) + self._orphans.ended_without_epoch()
        return list(dict.fromkeys(reversed(ids)))

    def report(self) -> Report:
        return Report(self._orphans.names(), self.unconfirmed.current(time.monotonic()), self._losses)

    def introduce(self, stream: Stream, registered: Report) -> None:
        """Tells a new stream what has happened since its registration was made."""
        self.unconfirmed.set_paused(False, time.monotonic())
        if registered.losses != self._losses:
            stream.report_finished(_finished.encode(self.unconfirmed.current(time.monotonic())))
        self._orphans.introduce(stream, set(registered.running))
        self._is_owed = False

    def lose(self, stream: Stream) -> None:
        """Passes on the results of a stream that has ended. This must precede the naming of its jobs."""
        others = self._orphans.streams
        others.discard(stream)
        now = time.monotonic()
        self.unconfirmed.set_paused(not others, now)
        if stream.is_drained and not self._orphans.has_running():
            return
        self._is_owed = not others
        if results := stream.recent.current(now):
            self._losses += 1
            self.unconfirmed.merge(results, now)
            entries = _finished.encode(results) if others else []
            for other in others:
                other.report_finished(entries)

    def answer(self, orphan: Push, now: float) -> None:
        """Answers a named job. Its result is unconfirmed from the start, because it is not known which broker needs it."""
        orphan.remember_result(self.unconfirmed, now)
        self._orphans.finish(orphan)
        if not orphan.job.is_abandoned:
            self._is_owed = not self._orphans.streams

    def _has_any(self) -> bool:
        return self.unconfirmed.has_any(time.monotonic()) or self._orphans.has_any()
