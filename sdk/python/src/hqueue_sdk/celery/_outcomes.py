"""Learns how a task has ended. Celery acknowledges a failure like a success, and sends its signals only in the process that ran the task."""

import re
import weakref
from collections.abc import Callable, Iterator
from typing import Any, cast

from billiard.einfo import ExceptionWithTraceback
from celery.exceptions import Ignore, Reject, Retry, Terminated
from celery.worker import state

from .. import _reason
from .._push import AcknowledgedFailure

_CAUSE = "The above exception was the direct cause of the following exception:"
_CONTEXT = "During handling of the above exception, another exception occurred:"
_LINK = re.compile(f"\n\n({_CAUSE}|{_CONTEXT})\n\n")
_PRINTED_ERROR = re.compile(r"(?:Traceback .*\n(?:  .*\n)*)?(?:[\w<>]+\.)*(?P<name>\w+)(?:: (?P<message>(?s:.*)))?")


def watch(request: Any, note_success: Callable[[], None], note_failure: Callable[[AcknowledgedFailure], None]) -> None:
    """Notes the outcome before Celery settles a request. This wraps the instance's methods, because a task can have its own class for it.

    Without `acks_late`, Celery acknowledges a task as it starts, which would let the next one of its key start too. This moves that to its end.
    """
    # A cycle would keep the task's arguments in memory until the next garbage collection.
    weak = weakref.ref(request)
    request_class = type(request)
    is_early = not request.task.acks_late

    def acknowledge() -> None:
        if weak() not in state.active_requests:
            request_class.acknowledge(weak())

    def on_end() -> None:
        # A shutdown cancels the tasks that have not finished, so those must run again.
        if is_early and not cast(Any, weak())._already_cancelled:
            acknowledge()

    def on_success(result: Any, *args: object, **kwargs: object) -> None:
        # The pool also calls this for a task that has raised.
        has_raised = result[0]
        if not has_raised:
            note_success()
        request_class.on_success(weak(), result, *args, **kwargs)
        on_end()

    def on_failure(exc_info: Any, *args: object, **kwargs: object) -> None:
        if reason := _reason_of(exc_info.exception, exc_info.traceback or ""):
            note_failure(AcknowledgedFailure(reason, exc_info.traceback))
        request_class.on_failure(weak(), exc_info, *args, **kwargs)
        on_end()

    def on_timeout(soft: bool, timeout: float) -> None:
        if not soft:
            note_failure(AcknowledgedFailure(f"TimeLimitExceeded: the task ran for more than {timeout} s"))
        request_class.on_timeout(weak(), soft, timeout)
        on_end()

    if is_early:
        request.acknowledge = acknowledge
    request.on_success = on_success
    request.on_failure = on_failure
    request.on_timeout = on_timeout


def _reason_of(error: Any, trace: str) -> str | None:
    """Returns None for the exceptions that only tell Celery what to do next."""
    if isinstance(error, ExceptionWithTraceback):
        return _reason_of(error.exc, trace)
    if isinstance(error, Retry):
        cause = _reason_of(error.exc, trace)
        return cause and f"{cause} (Celery has sent a retry)"
    if error is None or isinstance(error, Ignore | Reject | Terminated):
        return None
    return _reason.with_causes(_reason.of(error), _printed_causes(type(error).__name__, trace))


def _printed_causes(name: str, trace: str) -> Iterator[tuple[str, str]]:
    """Reads the causes of the error with this type from a trace, because an error loses them on its way from the task's process."""
    # From the end, the parts alternate between an error and its link to the next.
    parts = _LINK.split(trace.rstrip())[::-1]
    is_inside = False
    for printed, link in zip(parts[::2], [None, *parts[1::2]], strict=True):
        error = _PRINTED_ERROR.fullmatch(printed)
        if is_inside:
            if link != _CAUSE or error is None:
                return
            yield error["name"], error["message"] or ""
        elif error is not None and error["name"] == name:
            is_inside = True
