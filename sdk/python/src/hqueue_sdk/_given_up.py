"""A worker's jobs that were given up while their listeners ran. Everything here runs on the I/O thread."""

import time

from . import _runtime
from ._health import Health
from ._push import Push
from ._scheduler import Member, Scheduler

_HUNG_SECONDS = 1
"""A listener gets this long to return before it counts as hung, so that one that stops promptly fails no health check."""


class GivenUp:
    def __init__(self, scheduler: Scheduler, member: Member, health: Health) -> None:
        self._scheduler = scheduler
        self._member = member
        self._health = health

    def add(self, push: Push) -> None:
        if not push.is_given_up:
            push.is_given_up = True
            self._health.note_given_up(push.current(), time.monotonic() - push.since, push.job._is_last_attempt)
            _runtime.loop().call_later(_HUNG_SECONDS, self._check, push)

    def _check(self, push: Push) -> None:
        if push in self._member.running:
            push.note_hung()
            self._scheduler.note_hung(self._member, push)
            if self._scheduler.is_blocked(self._member):
                self._health.note_blocked()
                self._member.on_blocked()
