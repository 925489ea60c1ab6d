"""A worker's jobs that were given up while their listeners ran. Everything here runs on the I/O thread."""

import time

from . import _run_limit, _runtime
from ._health import Health
from ._push import Push
from ._registration import Registration
from ._scheduler import Member, Scheduler

_HUNG_SECONDS = 1
"""A listener gets this long to return before it counts as hung, so that one that stops promptly fails no health check."""


class GivenUp:
    def __init__(self, scheduler: Scheduler, member: Member, health: Health, registration: Registration) -> None:
        self._scheduler = scheduler
        self._member = member
        self._health = health
        self._registration = registration

    def add(self, push: Push) -> None:
        if not push.is_given_up:
            push.is_given_up = True
            message = push.current()
            seconds = time.monotonic() - push.since
            is_final_failure = push.job._is_last_attempt and _run_limit.is_reached(self._registration, message.topic, seconds)
            self._health.note_given_up(message, seconds, is_final_failure)
            _runtime.loop().call_later(_HUNG_SECONDS, self._check, push)

    def _check(self, push: Push) -> None:
        if push in self._member.running:
            push.note_hung()
            self._scheduler.note_hung(self._member, push)
            if self._scheduler.is_blocked(self._member):
                self._health.note_blocked()
                self._member.on_blocked()
