"""Maps between Django's tasks and the topics and values of jobs."""

import inspect
import sys
from types import ModuleType
from typing import Any

from django.dispatch import Signal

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


def signature_of(task: Any) -> inspect.Signature:
    """Leaves out the context, which the worker supplies."""
    signature = inspect.signature(task.func)
    parameters = list(signature.parameters.values())
    return signature.replace(parameters=parameters[1:]) if task.takes_context else signature
