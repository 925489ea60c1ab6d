"""Takes the place of the broker in an application's unit tests."""

import itertools
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from datetime import datetime, timedelta
from typing import Any

from .. import _encode, _job_status, _put
from .._errors import BrokerError, ErrorCode
from .._message import Data, MessageId, Receipt, to_bytes
from .._named import IfPending
from . import _arguments, _outbox, _unique
from ._overview import JobCounts, Page
from ._request import TRACING_HEADER, Request

_CANCELLED = _job_status.JobStatus(state="skipped", reason="cancelled")


@dataclass(frozen=True, kw_only=True)
class Enqueued:
    """A recorded `enqueue`. The fields after `arguments` are those of `Task.using`, as they were given."""

    task: str
    arguments: dict[str, Any]
    """By name, and as the task would get them from JSON."""
    key: Data | None = None
    headers: Mapping[str, Data] | None = None
    delay: float | timedelta | None = None
    deliver_at: datetime | None = None
    name: str | None = None
    if_pending: IfPending | None = None
    cron: str | None = None
    time_zone: str | None = None
    every: float | timedelta | None = None
    idempotency_key: Data | None = None
    transaction: object = None
    unique: bool = False
    """It is also true if that is the task's default."""


@dataclass(frozen=True, kw_only=True)
class Cancelled:
    """A recorded `Tasks.cancel`, with its arguments as they were given."""

    name: str
    key: Data | None = None


class Recording(list[Enqueued]):
    """Every `enqueue` during `Tasks.recording`, in order, even if it was replaced or cancelled later."""

    def __init__(self) -> None:
        super().__init__()
        self.cancelled: list[Cancelled] = []
        """Every `cancel`, in order."""
        self.cancelled_jobs: list[str] = []
        """The id of every `cancel_job`, in order."""


class Recorder:
    def __init__(self) -> None:
        self.recording = Recording()
        self.statuses: dict[str, _job_status.JobStatus] = {}
        """By the id of each recorded job."""
        self._schedules: set[str] = set()
        """The handles of those that are the next run of a schedule."""
        self._pending: dict[tuple[str, bytes], str] = {}
        """The handle for each name and key."""
        self._firsts: dict[object, tuple[object, Receipt]] = {}
        """The content and the receipt of the first job with each idempotency key."""
        self._paused: set[str | None] = set()
        """None stands for all tasks."""
        self._numbers = itertools.count(1)

    def put(self, request: Request) -> Receipt:
        request.check()
        if request.transaction is not None:
            _outbox.parameters("", request)
        given = {each.name: getattr(request, each.name) for each in fields(request) if each.name not in ("value", "headers")}
        arguments, headers = _arguments.recorded(request.value, request.headers)
        receipt = self._deduplicate(request, self._receipt(request))
        self.recording.append(Enqueued(arguments=arguments, headers=headers, **given))
        if receipt.job_id and not receipt.duplicate:
            self.statuses[receipt.job_id] = _job_status.RECORDED
            if request.is_schedule:
                self._schedules.add(receipt.job_id)
        return receipt

    def _deduplicate(self, request: Request, receipt: Receipt) -> Receipt:
        """A broker remembers idempotency keys by partition, and those of delayed jobs separately."""
        if request.idempotency_key is None:
            return receipt
        idempotency_key = to_bytes(request.idempotency_key)
        if request.unique:
            request = _unique.marked(request)
        due = [each or 0 for each in _put.due_ms(request.delay, request.deliver_at)]
        headers = {name: to_bytes(value) for name, value in (request.headers or {}).items() if not TRACING_HEADER.fullmatch(name)}
        content = (request.task, request.value, headers, due)
        slot = (to_bytes(request.key or ""), idempotency_key, any(due))
        first_content, first = self._firsts.setdefault(slot, (content, receipt))
        if content != first_content:
            raise BrokerError(f"the idempotency key {request.idempotency_key!r} was already used for a different job", ErrorCode.INVALID)
        return replace(first, duplicate=first is not receipt)

    async def aput(self, request: Request) -> Receipt:
        return self.put(request)

    def _receipt(self, request: Request) -> Receipt:
        if request.transaction is not None:
            return _outbox.RECEIPT
        number = next(self._numbers)
        handle = f"recorded-{number}"
        if request.name is not None:
            return self._put_named((request.name, to_bytes(request.key or request.name)), handle, request.if_pending)
        if request.delay or request.deliver_at:
            return Receipt(0, None, handle=handle)
        return Receipt(0, MessageId(number))

    def _put_named(self, slot: tuple[str, bytes], handle: str, if_pending: IfPending | None) -> Receipt:
        pending = self._pending.get(slot)
        if pending and if_pending == "keep":
            return Receipt(0, None, duplicate=True, handle=pending)
        self._pending[slot] = handle
        return Receipt(0, None, handle=handle, replaced=pending is not None)

    def cancel(self, name: str, key: Data | None) -> bool:
        _encode.text(0, "name", name)
        slot = (name, to_bytes(key or name))
        self.recording.cancelled.append(Cancelled(name=name, key=key))
        return self._pending.pop(slot, None) is not None

    async def acancel(self, name: str, key: Data | None) -> bool:
        return self.cancel(name, key)

    def cancel_job(self, job_id: str | None) -> bool:
        _job_status.encode_cancel("", job_id, "")
        assert job_id is not None
        if job_id in self._schedules and job_id in self._pending.values():
            raise BrokerError(f"job {job_id} is the next run of a schedule: cancel the schedule by its name", ErrorCode.WRONG_STATE)
        self.recording.cancelled_jobs.append(job_id)
        if job_id not in self.statuses:
            return False
        self.statuses[job_id] = _CANCELLED
        for slot, handle in list(self._pending.items()):
            if handle == job_id:
                self._pending.pop(slot, None)
        return True

    async def acancel_job(self, job_id: str | None) -> bool:
        return self.cancel_job(job_id)

    def status(self, job_id: str | None) -> _job_status.JobStatus:
        _job_status.encode("", job_id, None)
        return self.statuses.get(job_id or "", _job_status.RECORDED)

    async def astatus(self, job_id: str | None) -> _job_status.JobStatus:
        return self.status(job_id)

    # The methods below stand in for those of `Manager`. No recorded job is in any of the states that they are about.

    async def counts(self, task: str | None) -> JobCounts:
        return JobCounts(scheduled=0 if task is None else None, is_paused=None in self._paused or task in self._paused)

    async def page(self, state: str, task: str | None, key: Data | None, cursor: str) -> Page:
        return Page([], None)

    async def retry_job(self, job_id: str | None) -> bool:
        _job_status.id_field(0, job_id)
        return False

    async def pause(self, task: str | None) -> None:
        self._paused.add(task)

    async def unpause(self, task: str | None) -> None:
        self._paused.discard(task)

    async def wait(self, job_id: str | None, seconds: float) -> _job_status.JobStatus:
        return self.status(job_id)
