"""A job that is about to be enqueued."""

import math
import time
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from .. import _named, _put
from .._message import Data
from .._named import IfPending, Naming


@dataclass(frozen=True, kw_only=True)
class Request:
    task: str
    value: bytes = b"{}"
    key: Data | None = None
    headers: Mapping[str, Data] | None = None
    delay: float | timedelta | None = None
    deliver_at: datetime | None = None
    name: str | None = None
    if_pending: IfPending | None = None
    cron: str | None = None
    time_zone: str | None = None
    every: float | timedelta | None = None

    @property
    def is_schedule(self) -> bool:
        return self.cron is not None or self.every is not None

    @property
    def put_delay(self) -> float | timedelta | None:
        """A named put needs a time, so a named job without one is due at once."""
        has_time = self.delay is not None or self.deliver_at is not None or self.is_schedule
        return self.delay if has_time or self.name is None else 0

    def check(self) -> None:
        """Raises the TypeError or ValueError that `Queue.put` would raise."""
        naming = Naming(self.name, self.if_pending, self.cron, self.time_zone, self.every)
        if any(each is not None for each in naming):
            _named.encode("", self.task, self.value, self.key, self.headers, None, None, self.put_delay, self.deliver_at, naming)
        else:
            _put.encode("", self.task, self.value, self.key, self.headers, None, None, self.delay, self.deliver_at)

    def repeatable_for(self) -> float:
        """Returns for how many seconds a repeat of this put adds no second job. The release of a named put frees its name."""
        if self.name is None or self.is_schedule:
            return math.inf
        delay_ms, deliver_at_ms = _put.due_ms(self.delay, self.deliver_at)
        return (delay_ms or 0) / 1000 if deliver_at_ms is None else deliver_at_ms / 1000 - time.time()
