"""Runs the task that a message names."""

import contextlib
import contextvars
import inspect
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .._errors import Busy, Reject
from .._message import Message
from .._threads import logger
from . import _arguments
from ._async_runner import AsyncRunner
from ._task import Task

Hook = Callable[[Message], contextlib.AbstractContextManager[object]]

_MIN_DEFER_SECONDS = 1
"""Keeps a new job from spinning between workers that do not know its task."""
_MAX_DEFER_SECONDS = 30
"""Bounds how long a job waits once a worker that knows its task has started."""

_message: contextvars.ContextVar[Message | None] = contextvars.ContextVar("message", default=None)


def current_message() -> Message:
    """Returns the message of the running task, with its `attempt`, `key`, `id` and `headers`.

    Elsewhere, such as in a unit test that calls a task directly, it returns an empty message at its first attempt.
    """
    return _message.get() or Message("", "{}")


@contextlib.contextmanager
def handling(message: Message) -> Iterator[None]:
    token = _message.set(message)
    try:
        yield
    finally:
        _message.reset(token)


def unknown_task(message: Message) -> Busy:
    """Defers the job by its age, so that a large backlog of such jobs is tried less and less often."""
    age = time.time() - message.id.timestamp / 1000
    return Busy(f"unknown task {message.topic}", retry_after=min(max(age, _MIN_DEFER_SECONDS), _MAX_DEFER_SECONDS))


class Listener:
    def __init__(self, tasks: Mapping[str, Task[..., Any]], around: Hook | None, runner: AsyncRunner) -> None:
        self._tasks = tasks
        self._around: Hook = around or contextlib.nullcontext
        self._runner = runner

    def __call__(self, message: Message) -> None:
        task = self._tasks.get(message.topic)
        if task is None:
            raise unknown_task(message)
        # An attempt that timed out or crashed its worker had no failure to turn into a rejection.
        if task._attempts is not None and message.attempt > task._attempts:
            raise Reject(f"task {task.name} has used up its attempts ({task._attempts})")
        try:
            self._run(task, message)
        except (Busy, Reject):
            raise
        except BaseException as error:
            if task._attempts is None or message.attempt < task._attempts:
                raise
            logger.warning("task %s failed on its last attempt: %r", task.name, message, exc_info=error)
            raise Reject(f"{type(error).__name__}: {error}".removesuffix(": ")) from error

    def _run(self, task: Task[..., Any], message: Message) -> None:
        args, kwargs = _arguments.decode(task._signature, message.value)
        with handling(message), self._around(message):
            result = task(*args, **kwargs)
            if inspect.isawaitable(result):
                self._runner.wait(result)
