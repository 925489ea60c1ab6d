"""What a listener can learn about its job. It is set once per push, since an attribute on each message would slow down fast listeners."""

import contextvars
from collections.abc import Callable

from ._message import MessageId


class Job:
    """The state of a listener's call, from `current_job`. The SDK updates it while the listener runs, and any thread can read it."""

    is_abandoned: bool = False
    """The job was given up, for example after `max-run-time`. It may be running elsewhere."""
    is_stopping: bool = False
    """The subscriber is draining. A long job can raise `Busy` to leave its message to another worker."""
    _is_last_attempt = False
    """The broker sets this only for a worker that runs tasks."""
    _on_abandoned: Callable[[], None] | None = None
    """Called on the I/O thread, before that answers any later push. Celery uses it to drop a task that has not started."""
    _succeeded_to: MessageId | None = None
    """The last of the successes with which the push has begun. Only Celery confirms these, since it also consumes other tasks."""
    _can_confirm = True
    """False once a message of the push was consumed without a success."""

    def _note_consumed(self, message_id: MessageId, has_succeeded: bool) -> None:
        self._can_confirm &= has_succeeded
        if self._can_confirm:
            self._succeeded_to = message_id

    def _has_confirmed(self, message_id: MessageId) -> bool:
        return self._succeeded_to is not None and message_id <= self._succeeded_to


running: contextvars.ContextVar[Job | None] = contextvars.ContextVar("job", default=None)


def current_job() -> Job:
    """Returns the job of the listener in this thread or task. Elsewhere, such as in a unit test, it returns one that is never interrupted."""
    return running.get() or Job()
