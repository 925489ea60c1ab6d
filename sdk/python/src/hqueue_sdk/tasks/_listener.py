"""Runs the task that a message names."""

import contextlib
import contextvars
import inspect
from collections.abc import Callable, Mapping
from typing import Any

from .._message import Message
from .._policy import Policy
from . import _fallback
from ._async_runner import AsyncRunner
from ._task import Task

Hook = Callable[[Message], contextlib.AbstractContextManager[object]]

NO_HOOK = contextlib.nullcontext()

running_message: contextvars.ContextVar[Message | None] = contextvars.ContextVar("message", default=None)


def current_message() -> Message:
    """Returns the message of the running task, with its `job_id`, `attempt`, `may_have_run`, `key`, `id` and `headers`.

    Elsewhere, such as in a unit test that calls a task directly, it returns an empty message at its first attempt.
    """
    return running_message.get() or Message("", "{}")


class Listener:
    def __init__(self, tasks: Mapping[str, Task[..., Any]], policies: Mapping[str, Policy], around: Hook | None, runner: AsyncRunner) -> None:
        self._tasks = tasks
        self._policies = policies
        self._around = around
        self._runner = runner

    def __call__(self, message: Message) -> None:
        policy = self._policies.get(message.topic)
        if policy is None:
            raise _fallback.unknown_task(message)
        _fallback.limit_attempts(self._run, message, policy)

    def _run(self, message: Message) -> None:
        task = self._tasks[message.topic]
        args, kwargs = task._arguments.decode(message.value, message.headers)
        running_message.set(message)
        with NO_HOOK if self._around is None else self._around(message):
            result = task._function(*args, **kwargs)
            if result is not None and inspect.isawaitable(result):
                self._runner.wait(result)
