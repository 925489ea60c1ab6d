"""Maps between Django's tasks and the topics and values of jobs."""

import functools
import json
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

from django.dispatch import Signal

from ..tasks._arguments import Arguments, Headers
from ._framework import base

ID_HEADER = "django-task-id"

task_defined = Signal()
"""Sent with a task's `topic`, so that a running worker learns of a module that is imported late."""


def find_task(topic: str) -> Any:
    """Returns the task with this module path, or None. A topic comes from a producer, so this imports nothing and calls nothing."""
    module, _, name = topic.rpartition(".")
    found: Any = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    # `isinstance` would evaluate a lazy object.
    return found if issubclass(type(found), base.Task) and found.module_path == topic else None


def loaded_topics() -> list[str]:
    """Returns each topic for which `find_task` has a task."""
    topics = []
    for path, module in sys.modules.copy().items():
        # An ordinary attribute access would load a lazy module.
        names = object.__getattribute__(module, "__dict__") if issubclass(type(module), ModuleType) else {}
        topics += [f"{path}.{name}" for name, value in names.copy().items() if issubclass(type(value), base.Task)]
    return [topic for topic in topics if find_task(topic) is not None]


def arguments_of(task: Any) -> Arguments:
    return _arguments(task.module_path, task.func, task.takes_context)


@functools.cache
def _arguments(topic: str, function: Callable[..., Any], takes_context: bool) -> Arguments:
    """Django's own backends ignore annotations, and a task must get the same values from this one."""
    return Arguments(topic, function, skips_first=takes_context, uses_annotations=False)


def encode_arguments(result: Any, headers: Headers) -> tuple[bytes, Headers]:
    """Takes the arguments of a TaskResult, which Django has normalized."""
    return arguments_of(result.task).encode(_with_text_keys(result.args), _with_text_keys(result.kwargs), headers)


def _with_text_keys(value: Any) -> Any:
    """Django accepts keys such as 1, which a backend that stores JSON turns into "1"."""
    if isinstance(value, list):
        return [_with_text_keys(item) for item in value]
    if not isinstance(value, dict):
        return value
    converted = {key if isinstance(key, str) else json.dumps(key): _with_text_keys(item) for key, item in value.items()}
    if len(converted) < len(value):
        raise TypeError("two keys of a dict are the same in JSON, such as 1 and '1'")
    return converted
