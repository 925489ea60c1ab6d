"""Maps between Django's tasks and the topics and values of jobs."""

import inspect
import sys
from typing import Any

from ._framework import base

ID_HEADER = "django-task-id"


def find_task(topic: str) -> Any:
    """Returns the task with this module path, or None. A topic comes from a producer, so this imports nothing and calls nothing."""
    module, _, name = topic.rpartition(".")
    found: Any = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    # `isinstance` would evaluate a lazy object.
    return found if issubclass(type(found), base.Task) and found.module_path == topic else None


def signature_of(task: Any) -> inspect.Signature:
    """Leaves out the context, which the worker supplies."""
    signature = inspect.signature(task.func)
    parameters = list(signature.parameters.values())
    return signature.replace(parameters=parameters[1:]) if task.takes_context else signature
