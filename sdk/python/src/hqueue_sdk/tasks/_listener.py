"""Runs the task that a message names."""

import contextlib
import contextvars
import inspect
import time
from collections.abc import Callable, Container, Mapping
from typing import Any

from .._errors import Busy
from .._message import Message
from ._async_runner import AsyncRunner
from ._task import Task

Hook = Callable[[Message], contextlib.AbstractContextManager[object]]

NO_HOOK = contextlib.nullcontext()
_MIN_DEFER_SECONDS = 1
"""Keeps a new job from spinning on a worker that lacks its task."""
_MAX_DEFER_SECONDS = 30
"""Bounds how long a job waits once a worker has its task."""

running_message: contextvars.ContextVar[Message | None] = contextvars.ContextVar("message", default=None)


def current_message() -> Message:
    """Returns the message of the running task, with its `job_id`, `attempt`, `is_last_attempt`, `may_have_run`, `key`, `id` and `headers`.

    Elsewhere, such as in a unit test that calls a task directly, it returns an empty message at its first attempt.
    """
    return running_message.get() or Message("", "{}")


def unknown_task(message: Message) -> Busy:
    """Hands back a job that this process cannot run, which costs no attempt.

    A broker sends only the tasks that a worker has listed, but Django's worker can list a task before its module has finished importing.
    The wait grows with the job's age, so that a large backlog of such jobs is tried less and less often.
    """
    age = time.time() - message.id.timestamp / 1000
    return Busy(f"unknown task {message.topic}", retry_after=min(max(age, _MIN_DEFER_SECONDS), _MAX_DEFER_SECONDS))


class Listener:
    def __init__(self, tasks: Mapping[str, Task[..., Any]], runnable: Container[str], around: Hook | None, runner: AsyncRunner) -> None:
        self._tasks = tasks
        self._runnable = runnable
        self._around = around
        self._runner = runner

    def __call__(self, message: Message) -> None:
        if message.topic not in self._runnable:
            raise unknown_task(message)
        task = self._tasks[message.topic]
        args, kwargs = task._arguments.decode(message.value, message.headers)
        running_message.set(message)
        with NO_HOOK if self._around is None else self._around(message):
            result = task._function(*args, **kwargs)
            if result is not None and inspect.isawaitable(result):
                self._runner.wait(result)
