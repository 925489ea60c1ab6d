"""Predicts from a child's recent pace whether it is about to reach `--max-jobs`."""

from collections import deque
from typing import NamedTuple


class _Count(NamedTuple):
    time: float
    jobs_left: int


class Forecast:
    def __init__(self, seconds: float) -> None:
        """It looks this far ahead, and takes the pace from an equally long past."""
        self._seconds = seconds
        self._counts: deque[_Count] = deque()

    def update(self, jobs_left: int, now: float) -> bool:
        """Returns whether the limit is near. Call it at the start, and whenever the count has changed."""
        self._counts.append(_Count(now, jobs_left))
        while len(self._counts) > 1 and self._counts[1].time <= now - self._seconds:
            self._counts.popleft()
        oldest = self._counts[0]
        finished = oldest.jobs_left - jobs_left
        elapsed = min(now - oldest.time, self._seconds)
        return finished > 0 and finished * self._seconds >= jobs_left * elapsed
