"""The backend to name in the TASKS setting."""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

from asgiref.sync import sync_to_async
from django.core import checks
from django.db import connections
from django.utils import timezone

from .._message import Receipt
from ..tasks import _outbox
from ..tasks._request import Request, invent_key, with_hook_headers
from ._framework import backends, base, signals
from ._key import current_key
from ._lookup import ID_HEADER, encode_arguments, find_task, task_defined
from ._result import TaskResult
from ._settings import Settings, load_hook
from ._unique import is_unique

__all__ = ["HQueueBackend"]


class HQueueBackend(backends.BaseTaskBackend):  # type: ignore[misc,name-defined]
    """Stores each task as a job in the queue of its `queue_name`, for `manage.py hqueue_worker` to run.

    `hqueue_sdk.django` describes its options.
    """

    supports_defer = True
    supports_async_task = True
    supports_get_result = False
    supports_priority = False

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        self._settings = Settings.read(alias, self.options)

    def validate_task(self, task: Any) -> None:
        """Django calls this whenever it creates a task."""
        super().validate_task(task)
        task_defined.send(type(self), topic=task.module_path)

    def enqueue(self, task: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        """Returns a TaskResult that stays READY, because results are not stored. Raises TypeError if the arguments do not fit the task."""
        result = self._new_result(task, args, kwargs)
        receipt = self._put(task.queue_name, _request(result, self._settings))
        result._set_job(receipt)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    async def aenqueue(self, task: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        """Uses no thread while it waits for the broker. An outbox needs the thread that has Django's database connection."""
        if self._settings.outbox is not None:
            return await super().aenqueue(task, args, kwargs)
        result = self._new_result(task, args, kwargs)
        receipt = await self._settings.sender(task.queue_name).aput(_request(result, self._settings))
        result._set_job(receipt)
        await sync_to_async(signals.task_enqueued.send)(type(self), task_result=result)
        return result

    def _new_result(self, task: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        self.validate_task(task)
        if find_task(task.module_path) is None:
            raise ValueError(f"no worker could find this task: {task.module_path} must name the task, and not only its function")
        return TaskResult(
            task=task,
            id=invent_key(),
            status=base.TaskResultStatus.READY,
            enqueued_at=timezone.now(),
            started_at=None,
            last_attempted_at=None,
            finished_at=None,
            args=args,
            kwargs=kwargs,
            backend=self.alias,
            errors=[],
            worker_ids=[],
        )

    def check(self, **kwargs: Any) -> list[Any]:
        """Reports an outbox that is not in a PostgreSQL database. It connects to nothing."""
        outbox = self._settings.outbox
        if outbox is None or (outbox in connections and connections[outbox].vendor == "postgresql"):
            return []
        text = f"The option 'outbox' of TASKS[{self.alias!r}] must be the alias of a PostgreSQL database, and is {outbox!r}."
        return [checks.Error(text, id="hqueue.E001")]

    def _put(self, queue_name: str, request: Request) -> Receipt:
        if self._settings.outbox is None:
            return self._settings.sender(queue_name).put(request)
        request = dataclasses.replace(request, transaction=connections[self._settings.outbox])
        return _outbox.put(request.transaction, [_outbox.parameters(self._settings.queue(queue_name), request)])


def _request(result: Any, settings: Settings) -> Request:
    """The worker reads the id from the header, because it is the key only if the application gives none, and the job is not unique."""
    task = result.task
    run_after = task.run_after
    if run_after is not None and timezone.is_naive(run_after):
        run_after = timezone.make_aware(run_after, timezone.get_default_timezone())
    headers = with_hook_headers(load_hook(settings.set_headers), {ID_HEADER: result.id})
    value, headers = encode_arguments(result, headers)
    key = current_key.get() or result.id
    return Request(task=task.module_path, value=value, key=key, headers=headers, deliver_at=run_after, unique=is_unique.get())
