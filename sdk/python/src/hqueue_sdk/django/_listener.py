"""Runs the Django task that a message names, with its context and signals."""

import contextlib
import contextvars
import os
import socket
import traceback
from collections.abc import Iterator
from datetime import datetime
from typing import Any

from django import db
from django.core.cache import caches
from django.utils import timezone

from .._errors import Busy
from .._message import Message
from .._threads import logger
from ..tasks._listener import NO_HOOK, current_message, running_message, unknown_task
from ._framework import base, signals, tasks
from ._lookup import ID_HEADER, arguments_of, find_task
from ._result import TaskResult
from ._settings import load_hook

_has_backends = contextvars.ContextVar("has_backends", default=False)


def new_context() -> contextvars.Context:
    """Returns the context for a job. Django keeps its caches and task backends in context variables, so they are created here first.

    The jobs of a thread then share them, as its requests would, instead of each opening connections of its own.
    """
    if not _has_backends.get():
        _has_backends.set(True)
        for backends in (caches, tasks.task_backends):
            for alias in backends:
                # A broken backend fails only the jobs that use it.
                with contextlib.suppress(Exception):
                    backends[alias]
    return contextvars.copy_context()


class Listener:
    def __init__(self, backend: Any, queue_name: str) -> None:
        self._backend = backend
        self._queue_name = queue_name
        self._around = load_hook(backend._settings.around)
        self._worker_id = f"{socket.gethostname()}-{os.getpid()}"

    def __call__(self, message: Message) -> None:
        task = find_task(message.topic)
        if task is None:
            raise unknown_task(message)
        # `using` validates the task again, which costs more than a short job.
        if (task.backend, task.queue_name) != (self._backend.alias, self._queue_name):
            task = task.using(backend=self._backend.alias, queue_name=self._queue_name)
        result = self._running(task, message)
        result._set_job(message)
        running_message.set(message)
        with _usable_connections():
            self._run(result)

    def _running(self, task: Any, message: Message) -> Any:
        args, kwargs = arguments_of(task).decode(message.value, message.headers)
        now = timezone.now()
        return TaskResult(
            task=task,
            id=message.headers.get(ID_HEADER, b"").decode(errors="replace") or f"{message.partition}-{message.id}",
            status=base.TaskResultStatus.RUNNING,
            enqueued_at=datetime.fromtimestamp(message.id.timestamp / 1000, now.tzinfo),
            started_at=now,
            last_attempted_at=now,
            finished_at=None,
            args=args,
            kwargs=kwargs,
            backend=self._backend.alias,
            errors=[],
            # Django counts the attempts by this list. The workers of the earlier ones are not known.
            worker_ids=[""] * (message.attempt - 1) + [self._worker_id],
        )

    def _run(self, result: Any) -> None:
        with _bookkeeping():
            signals.task_started.send_robust(type(self._backend), task_result=result)
        context = [base.TaskContext(task_result=result)] if result.task.takes_context else []
        value = None
        try:
            with NO_HOOK if self._around is None else self._around(current_message()):
                value = result.task.call(*context, *result.args, **result.kwargs)
        except BaseException as error:
            with _bookkeeping():
                self._fail(result, error)
            raise
        with _bookkeeping():
            object.__setattr__(result, "_return_value", value)
            self._finish(result, base.TaskResultStatus.SUCCESSFUL)

    def _fail(self, result: Any, error: BaseException) -> None:
        if isinstance(error, Busy):
            self._finish(result, base.TaskResultStatus.READY)
            return
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        result.errors.append(base.TaskError(exception_class_path=path, traceback="".join(traceback.format_exception(error))))
        self._finish(result, base.TaskResultStatus.FAILED)

    def _finish(self, result: Any, status: Any) -> None:
        # A result is frozen, and Django's own backends update it in this way.
        object.__setattr__(result, "status", status)
        if result.is_finished:
            object.__setattr__(result, "finished_at", timezone.now())
        signals.task_finished.send_robust(type(self._backend), task_result=result)


@contextlib.contextmanager
def _usable_connections() -> Iterator[None]:
    """Cleans up as Django does around a request. It also tests persistent connections, so that a stale one costs the job no attempt."""
    db.reset_queries()
    db.close_old_connections()
    for connection in db.connections.all(initialized_only=True):
        if connection.connection is not None and not connection.is_usable():
            connection.close()
    try:
        yield
    finally:
        with _bookkeeping():
            db.close_old_connections()


@contextlib.contextmanager
def _bookkeeping() -> Iterator[None]:
    """Only the task decides the outcome of its job. An error that escaped from here would run a finished job again."""
    try:
        yield
    except BaseException:  # noqa: BLE001 - `send_robust` lets a receiver's SystemExit through
        with contextlib.suppress(Exception):
            message = current_message()
            logger.exception("the bookkeeping for %r failed, which does not change the job's outcome (job %s)", message, message.job_id)
