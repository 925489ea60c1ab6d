"""Runs the task that a message names."""

import contextlib
import contextvars
import inspect
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .._message import Message
from .._policy import Policy
from . import _arguments, _fallback
from ._async_runner import AsyncRunner
from ._task import Task

Hook = Callable[[Message], contextlib.AbstractContextManager[object]]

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


class Listener:
    def __init__(self, tasks: Mapping[str, Task[..., Any]], policies: Mapping[str, Policy], around: Hook | None, runner: AsyncRunner) -> None:
        self._tasks = tasks
        self._policies = policies
        self._around: Hook = around or contextlib.nullcontext
        self._runner = runner

    def __call__(self, message: Message) -> None:
        policy = self._policies.get(message.topic)
        if policy is None:
            raise _fallback.unknown_task(message)
        with _fallback.limiting_attempts(message, policy):
            self._run(self._tasks[message.topic], message)

    def _run(self, task: Task[..., Any], message: Message) -> None:
        args, kwargs = _arguments.decode(task._signature, message.value)
        with handling(message), self._around(message):
            result = task(*args, **kwargs)
            if inspect.isawaitable(result):
                self._runner.wait(result)
