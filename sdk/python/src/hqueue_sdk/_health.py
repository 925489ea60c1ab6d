"""A subscriber's state, and the reports of its background errors."""

import copy
import enum
import functools
import logging
import time
from collections import deque

from . import _decode, _runtime, _sentry
from ._errors import Error, is_refusal
from ._message import Message

_REPEAT_SECONDS = 30
_MAX_WARNED = 100
"""Far more warnings than one registration gets. One that is forgotten is merely logged again."""


class State(enum.Enum):
    """The state of a subscriber, for health checks."""

    ACTIVE = "ACTIVE"
    """It is attached to every broker that owns one of its partitions."""
    CONNECTING = "CONNECTING"
    """A broker is out of reach, or the queue is missing. The subscriber keeps trying."""
    REFUSED = "REFUSED"
    """A broker refuses its credentials or settings, or a certificate is not accepted. It keeps trying, and rereads its credential files.

    A subscriber is also in this state while jobs that were given up fill all of its slots.
    """
    STOPPING = "STOPPING"
    """It is finishing the calls in flight."""
    STOPPED = "STOPPED"
    """It will consume nothing more."""


class Health:
    """The I/O thread writes this, and any thread reads `state` and `last_error`."""

    def __init__(self, queue: str, name: str, on_error: _runtime.OnError | None) -> None:
        self.state = State.STOPPED
        self.last_error: Error | None = None
        self._label = f"subscriber {name!r} of queue {queue!r}"
        self._on_error = on_error
        self._refusing: set[str] = set()
        self._quiet_until: dict[object, float] = {}
        self._warned: deque[str] = deque(maxlen=_MAX_WARNED)

    def accompany(self, main: Health, task: str) -> None:
        """Names the task in its reports, and does not repeat the warnings that another attachment of the worker has logged."""
        self._label = f"{main._label} (task {task})"
        self._warned = main._warned

    def update(self, is_attached_to_all: bool) -> None:
        if is_attached_to_all:
            self._refusing.clear()
        if self.state not in (State.STOPPING, State.STOPPED):
            self.state = State.ACTIVE if is_attached_to_all else State.REFUSED if self._refusing else State.CONNECTING

    def note_attached(self) -> None:
        self._refusing.clear()

    def note_failure(self, address: str, what: str, error: Error) -> None:
        """Each kind of failure at an address is logged at a limited rate."""
        is_refused = is_refusal(error)
        (self._refusing.add if is_refused else self._refusing.discard)(address)
        # While the subscriber is refused, the last error says why.
        if is_refused or not self._refusing:
            self.last_error = copy.copy(error)
        _runtime.report(self._on_error, error)
        if self._is_due((address, what, type(error), getattr(error, "code", None), is_refused)):
            _runtime.log(logging.ERROR if is_refused else logging.WARNING, "%s %s: %s", self._label, what, error)

    def note_fatal(self, error: Error) -> None:
        self.last_error = error
        _runtime.report(self._on_error, error)

    def note_given_up(self, message: Message, seconds: float, is_final_failure: bool) -> None:
        text = "%s: a job was given up after %.1f s: partition %d, id %s"
        arguments = (self._label, seconds, message.partition, message.id)
        if is_final_failure:
            text += ", on the last attempt of task %s (job %s)"
            _runtime.post_log(functools.partial(_sentry.report_final_failure, message, text, *arguments, message.topic, message.job_id))
        else:
            _runtime.log(logging.WARNING, text + " (job %s)", *arguments, message.job_id)

    def note_skipped(self, job: _decode.SkippedJob) -> None:
        """Reports the last failure of a job that the broker has skipped instead of retrying it."""
        message = job.message
        if message is None:
            return
        message.attempt = job.attempt
        text = "%s: task %s has failed for good (job %s): %s"
        arguments = (self._label, message.topic, message.job_id, f"{job.reason}\n{job.trace}".rstrip())
        _runtime.post_log(functools.partial(_sentry.report_final_failure, message, text, *arguments))

    def blocked_error(self) -> Error:
        return Error(f"{self._label} cannot run jobs: every slot is held by a job that was given up and has not returned")

    def note_blocked(self) -> None:
        if self.state not in (State.STOPPING, State.STOPPED):
            self.last_error = self.blocked_error()
            _runtime.report(self._on_error, self.last_error)
            _runtime.log(logging.ERROR, "%s", self.last_error)

    def warn(self, text: str) -> None:
        if self._is_due(text):
            _runtime.log(logging.WARNING, "%s: %s", self._label, text)

    def warn_once(self, text: str) -> None:
        """Logs a warning that the brokers repeat at every registration."""
        if text not in self._warned:
            self._warned.append(text)
            _runtime.log(logging.WARNING, "%s: %s", self._label, text)

    def _is_due(self, kind: object) -> bool:
        now = time.monotonic()
        if self._quiet_until.get(kind, now) > now:
            return False
        self._quiet_until = {each: until for each, until in self._quiet_until.items() if until > now} | {kind: now + _REPEAT_SECONDS}
        return True
