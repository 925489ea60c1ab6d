"""Gives each job a Sentry scope, and each final failure one event, if the application has loaded Sentry. The SDK never imports it."""

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import Any

from ._message import Message
from ._threads import logger

_DJANGO_LOGGERS = ("django.tasks", "django_tasks")
"""They log an error for every failed attempt, including those that will be retried. The SDK's event replaces theirs, unless it is turned off."""


def _loaded() -> Any:
    """Sentry 1 has other scopes, and gets its events from the log."""
    sentry = sys.modules.get("sentry_sdk")
    return sentry if hasattr(sentry, "isolation_scope") else None


def _wants_events() -> bool:
    """Sentry's `ignore_logger` does not count, because an application may use it to silence the log and still rely on these events."""
    return os.environ.get("HQUEUE_SENTRY_EVENTS") != "0"


def job_scope(message: Message) -> contextlib.AbstractContextManager[None]:
    sentry = _loaded()
    return contextlib.nullcontext() if sentry is None else _isolated(sentry, message)


@contextlib.contextmanager
def _isolated(sentry: Any, message: Message) -> Iterator[None]:
    last_reported: BaseException | None = None

    def drop_repeat(event: dict[str, Any], exc_info: Any) -> dict[str, Any] | None:
        """Sentry 2 notices a repeated exception only within one context, and an async task has its own."""
        nonlocal last_reported
        if exc_info[1] is last_reported or (event.get("logger") in _DJANGO_LOGGERS and _wants_events()):
            return None
        last_reported = exc_info[1]
        return event

    with sentry.isolation_scope() as scope:
        # Another version of Sentry may lack one of these, which must not fail the job.
        with contextlib.suppress(Exception):
            scope.add_error_processor(drop_repeat)
            _describe(scope, message)
            scope.clear_breadcrumbs()
            scope.set_new_propagation_context()
        yield


def _describe(scope: Any, message: Message) -> None:
    scope.set_tag("hqueue.task", message.topic)
    scope.set_tag("hqueue.job_id", message.job_id)
    scope.set_context("hqueue", {"partition": message.partition, "id": str(message.id), "attempt": message.attempt})


def report_final_failure(message: Message, text: str, *arguments: object, error: BaseException | None = None) -> None:
    """Logs an error. Not every version and setting of Sentry makes an event of that, so this then makes one."""
    sentry = _loaded()
    if sentry is None:
        logger.error(text, *arguments, exc_info=error)
        return
    has_event = False

    def notice(event: object, _hint: object) -> object:
        nonlocal has_event
        has_event = True
        return event if _wants_events() else None

    with sentry.new_scope() as scope:
        _describe(scope, message)
        scope.add_event_processor(notice)
        if error is None:
            # Without a stack trace, Sentry would group the events by their text.
            scope.fingerprint = ["hqueue-given-up", message.topic]
        logger.error(text, *arguments, exc_info=error)
        if has_event or not _wants_events():
            return
        if error is None:
            sentry.capture_message(text % arguments, level="error")
        else:
            sentry.capture_exception(error)
