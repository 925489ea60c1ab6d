"""What `Tasks.counts` and `Tasks.jobs` return."""

from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from .. import _decode, _job_status
from .._job_status import JobStatus


@dataclass(frozen=True, kw_only=True)
class JobCounts:
    """How many jobs are in each state, from `Tasks.counts`."""

    scheduled: int | None = None
    """Delayed jobs, without schedules. It is None for a single task, because they are not counted by task."""
    queued: int = 0
    running: int = 0
    retrying: int = 0
    dead: int = 0
    is_paused: bool = False
    """All tasks are paused, or the one that was asked for."""


@dataclass(frozen=True, kw_only=True)
class ListedJob:
    """A job from `Tasks.jobs`. Its key and arguments are cut to 256 bytes, and are None for a caller that may not see them."""

    job_id: str
    task: str
    key: str | None
    arguments: str | None
    """The text of a JSON object, which cannot be parsed if it was cut."""
    queued_at: datetime | None
    """When the job entered its partition, in UTC. It is None for a scheduled job."""
    status: JobStatus


class Page(NamedTuple):
    jobs: list[ListedJob]
    cursor: str | None
    """If there is one, further jobs may follow, even after an empty page."""


def public_counts(read: _decode.JobCounts) -> JobCounts:
    return JobCounts(
        scheduled=read.scheduled, queued=read.queued, running=read.running, retrying=read.retrying, dead=read.dead, is_paused=read.is_paused
    )


def public_job(read: _decode.ListedJob) -> ListedJob:
    return ListedJob(
        job_id=read.status.job_id,
        task=read.task.decode(errors="surrogateescape"),
        key=None if read.key is None else read.key.decode(errors="surrogateescape"),
        # The cut may have split a character.
        arguments=None if read.arguments is None else read.arguments.decode(errors="replace"),
        queued_at=_job_status.utc_time(read.queued_at_ms),
        status=_job_status.public(read.status),
    )
