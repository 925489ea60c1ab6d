"""Learns how a task has ended. Celery acknowledges a failure like a success, and sends its signals only in the process that ran the task."""

import contextlib
import weakref
from collections.abc import Callable
from typing import Any

from billiard.einfo import ExceptionWithTraceback
from celery.exceptions import Ignore, Reject, Retry, Terminated

from .._push import AcknowledgedFailure


def watch(request: Any, note_success: Callable[[], None], note_failure: Callable[[AcknowledgedFailure], None]) -> None:
    """Notes the outcome before Celery settles a request. This wraps the instance's methods, because a task can have its own class for it."""
    # A cycle would keep the task's arguments in memory until the next garbage collection.
    weak = weakref.ref(request)
    request_class = type(request)

    def on_success(result: Any, *args: object, **kwargs: object) -> object:
        # The pool also calls this for a task that has raised.
        has_raised = result[0]
        if not has_raised:
            note_success()
        return request_class.on_success(weak(), result, *args, **kwargs)

    def on_failure(exc_info: Any, *args: object, **kwargs: object) -> object:
        if reason := _reason(exc_info.exception):
            note_failure(AcknowledgedFailure(reason, exc_info.traceback))
        return request_class.on_failure(weak(), exc_info, *args, **kwargs)

    def on_timeout(soft: bool, timeout: float) -> object:
        if not soft:
            note_failure(AcknowledgedFailure(f"TimeLimitExceeded: the task ran for more than {timeout} s"))
        return request_class.on_timeout(weak(), soft, timeout)

    request.on_success = on_success
    request.on_failure = on_failure
    request.on_timeout = on_timeout


def _reason(error: Any) -> str | None:
    """Returns None for the exceptions that only tell Celery what to do next."""
    if isinstance(error, ExceptionWithTraceback):
        return _reason(error.exc)
    if isinstance(error, Retry):
        cause = _reason(error.exc)
        return cause and f"{cause} (Celery has sent a retry)"
    if error is None or isinstance(error, Ignore | Reject | Terminated):
        return None
    with contextlib.suppress(Exception):
        return f"{type(error).__name__}: {error}".removesuffix(": ")
    return type(error).__name__
