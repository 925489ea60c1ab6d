"""The results of this backend, which know their job's id."""

from .._message import Message, Receipt
from ._framework import base


class TaskResult(base.TaskResult):  # type: ignore[misc,name-defined]
    """Django's class has no room for another attribute. This one adds no field, so `repr` and `dataclasses.asdict` are the same."""

    _hqueue_job: Receipt | Message | None = None

    def _set_job(self, job: Receipt | Message) -> None:
        # A result is frozen, and Django's own backends update it in this way.
        object.__setattr__(self, "_hqueue_job", job)
