"""The calls that take a job's id, and the status that they return. The broker chooses the state, and the SDK passes it on."""

from dataclasses import dataclass
from datetime import UTC, datetime

from . import _decode, _encode, _fields
from ._brokers import Brokers

STATUS = _decode.struct(_decode.JobStatus)


@dataclass(frozen=True, kw_only=True)
class JobStatus:
    """The result of `Tasks.status` and `Queue.job_status`. Times are in UTC, and a field that does not apply is None."""

    state: str
    """`scheduled`, `queued`, `running`, `retrying`, `succeeded`, `dead`, `skipped` or `unknown`."""
    reason: str | None = None
    """One word that says more about the state, such as `paused` or `expires`. Brokers may add values."""
    attempts: int = 0
    """The attempts so far, including one that is running."""
    error: str | None = None
    """The error of the last failed attempt, unless the job has succeeded since. It needs the `monitor` grant."""
    worker: str | None = None
    """The worker or the URL of the latest attempt. It needs the `monitor` grant."""
    started_at: datetime | None = None
    """When the latest attempt began."""
    finished_at: datetime | None = None
    """When the job succeeded, became a dead letter or was skipped."""
    due_at: datetime | None = None
    """When a scheduled job, or the next attempt, is due."""
    subscriber: str | None = None
    """The subscriber that this is about."""


RECORDED = JobStatus(state="unknown", reason="recording")
"""The answer in a unit test that has no broker to ask."""


def id_field(field: int, job_id: str | None) -> bytes:
    """Only the broker checks the form of the id, so that later versions can add forms."""
    if job_id is None:
        raise TypeError("job_id must be str, not None: a job that is enqueued in a transaction has an id only in its handler")
    return _encode.text(field, "job_id", job_id)


def encode(queue: str, job_id: str | None, subscriber: str | None) -> list[bytes]:
    return [
        _encode.string(_fields.GET_JOB_STATUS_ARGS_QUEUE_NAME, queue),
        id_field(_fields.GET_JOB_STATUS_ARGS_JOB_ID, job_id),
        _encode.string(_fields.GET_JOB_STATUS_ARGS_SUBSCRIBER, "" if subscriber is None else subscriber),
    ]


def encode_cancel(queue: str, job_id: str | None, subscriber: str) -> list[bytes]:
    return [
        _encode.string(_fields.CANCEL_JOB_ARGS_QUEUE_NAME, queue),
        id_field(_fields.CANCEL_JOB_ARGS_JOB_ID, job_id),
        _encode.string(_fields.CANCEL_JOB_ARGS_SUBSCRIBER, subscriber),
    ]


async def fetch(brokers: Brokers, arguments: list[bytes]) -> JobStatus:
    return public(await brokers.call_with_retries("getJobStatus", STATUS, *arguments))


def public(read: _decode.JobStatus) -> JobStatus:
    return JobStatus(
        state=read.state,
        reason=read.reason,
        attempts=read.attempts,
        error=read.error,
        worker=read.worker,
        started_at=utc_time(read.started_at_ms),
        finished_at=utc_time(read.finished_at_ms),
        due_at=utc_time(read.due_at_ms),
        subscriber=read.subscriber,
    )


def utc_time(milliseconds: int | None) -> datetime | None:
    return None if milliseconds is None else datetime.fromtimestamp(milliseconds / 1000, UTC)
