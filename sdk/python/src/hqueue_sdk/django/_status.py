"""Leads from a Django task's result to its job's id, and from there to the job."""

from typing import TYPE_CHECKING, Any

from .._job_status import RECORDED, JobStatus

if TYPE_CHECKING:
    from ..tasks._sender import Sender


def job_id(result: Any) -> str | None:
    """Returns the job id of a `TaskResult` from `enqueue`, a task's context or a signal.

    It is None for an enqueue through the outbox, whose job has an id only in the worker. It is also None for a result of another backend,
    such as `DummyBackend`.
    """
    job = getattr(result, "_hqueue_job", None)
    return None if job is None else job.job_id


def status(task: Any, job_id: str | None) -> JobStatus:
    """Asks what has become of a job, like `hqueue_sdk.tasks.Tasks.status`.

    The task selects the backend and the queue, so pass it with the same `using(...)` as for the enqueue, or pass `result.task`.
    With another backend, as in a unit test, the state is `unknown`.
    """
    sender = _sender(task)
    return RECORDED if sender is None else sender.status(job_id)


async def astatus(task: Any, job_id: str | None) -> JobStatus:
    """Like `status`, for async code. It uses no thread while it waits."""
    sender = _sender(task)
    return RECORDED if sender is None else await sender.astatus(job_id)


def cancel_job(task: Any, job_id: str | None) -> bool:
    """Cancels a job, like `hqueue_sdk.tasks.Tasks.cancel_job`. The arguments are those of `status`. With another backend, it returns False."""
    sender = _sender(task)
    return sender is not None and sender.cancel_job(job_id)


async def acancel_job(task: Any, job_id: str | None) -> bool:
    """Like `cancel_job`, for async code. It uses no thread while it waits."""
    sender = _sender(task)
    return sender is not None and await sender.acancel_job(job_id)


def _sender(task: Any) -> Sender | None:
    # Django loads this module before the task framework is ready.
    from .backend import HQueueBackend

    if not hasattr(task, "get_backend"):
        raise TypeError(f"expected a Django task, such as result.task, not {type(task).__name__}")
    backend = task.get_backend()
    return backend._settings.sender(task.queue_name) if isinstance(backend, HQueueBackend) else None
