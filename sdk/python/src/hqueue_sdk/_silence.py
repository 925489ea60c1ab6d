"""Notices a connection that owes a reply and on which nothing moves. Everything here runs on the I/O thread."""

import math
import time
from typing import NamedTuple

SILENCE_SECONDS = 3.0
"""This is longer than the 2 s for which a broker holds a put whose partition has no owner."""


class Traffic(NamedTuple):
    last_heard: float
    unsent_bytes: int


class Silence:
    """Adds up a timer's intervals instead of reading the clock, so that a stall of this process counts as only one interval."""

    def __init__(self, traffic: Traffic) -> None:
        self.seconds = 0.0
        self._traffic = traffic

    @property
    def is_long(self) -> bool:
        return self.seconds >= SILENCE_SECONDS

    def add(self, interval: float, traffic: Traffic) -> None:
        has_moved = traffic.last_heard != self._traffic.last_heard or traffic.unsent_bytes < self._traffic.unsent_bytes
        self.seconds = 0 if has_moved else self.seconds + interval
        self._traffic = traffic


class Patience:
    """How much silence a call accepts if it is safe to repeat. All tries of the call share this object."""

    def __init__(self, repeatable_until: float = math.inf) -> None:
        self.seconds = SILENCE_SECONDS
        self.repeatable_until = repeatable_until
        """No further try would follow after this time, so the call then waits for its timeout."""

    def give_up(self, silent_seconds: float) -> bool:
        """Returns whether to end this try. If so, the next one waits twice as long, so that a slow broker still succeeds."""
        if silent_seconds < self.seconds or time.monotonic() >= self.repeatable_until:
            return False
        self.seconds *= 2
        return True
