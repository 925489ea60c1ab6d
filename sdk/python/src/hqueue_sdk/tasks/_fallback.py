"""Stands in for a broker up to 0.1.3, which ignores a worker's list of tasks."""

import time
from collections.abc import Callable

from .. import _reason
from .._errors import Busy, Reject
from .._job import current_job
from .._message import Message
from .._policy import Policy

_MIN_DEFER_SECONDS = 1
"""Keeps a new job from spinning between workers that do not know its task."""
_MAX_DEFER_SECONDS = 30
"""Bounds how long a job waits once a worker that knows its task has started."""


def unknown_task(message: Message) -> Busy:
    """Defers the job by its age, so that a large backlog of such jobs is tried less and less often."""
    age = time.time() - message.id.timestamp / 1000
    return Busy(f"unknown task {message.topic}", retry_after=min(max(age, _MIN_DEFER_SECONDS), _MAX_DEFER_SECONDS))


def limit_attempts(run: Callable[[Message], None], message: Message, policy: Policy | None) -> None:
    """Runs the job, and turns its last failure into a rejection, unless the broker counts the task's attempts."""
    if policy is None or policy.attempts is None or current_job()._is_last_attempt is not None:
        run(message)
        return
    # An attempt that timed out or crashed its worker had no failure to turn into a rejection.
    if message.attempt > policy.attempts:
        raise Reject(f"task {message.topic} has used up its attempts ({policy.attempts})")
    try:
        run(message)
    except (Busy, Reject):
        raise
    except BaseException as error:
        if message.attempt < policy.attempts:
            raise
        raise Reject(_reason.of(error)) from error
