"""Counts, lists, retries, pauses and waits for the jobs of one queue. The rules are the broker's. Everything here runs on the I/O thread."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Any

from .. import _decode, _encode, _fields, _job_status
from .._brokers import Retries
from .._errors import BrokerError, Error, ErrorCode, TimedOutError
from .._job_status import JobStatus
from .._message import Data
from .._waiting import within
from ._destination import MIN_TIMEOUT_SECONDS, Destination
from ._named_calls import Tries
from ._overview import JobCounts, Page, public_counts, public_job
from ._sender import SUBSCRIBER

_PAGE_JOBS = 100
"""Enough for one screen of an application, which often reads no further."""
_POLL_SECONDS = 20
"""A broker holds a wait for no longer than this."""
_UNFINISHED = ("scheduled", "queued", "running", "retrying")


class Manager:
    def __init__(self, destination: Destination) -> None:
        self._destination = destination

    async def counts(self, task: str | None) -> JobCounts:
        arguments = [
            *self._address(_fields.COUNT_JOBS_ARGS_QUEUE_NAME, _fields.COUNT_JOBS_ARGS_SUBSCRIBER),
            _encode.text(_fields.COUNT_JOBS_ARGS_TASK, "task", task) or _encode.string(_fields.COUNT_JOBS_ARGS_TASK, ""),
        ]
        return public_counts(await self._tries().call("countJobs", _decode.struct(_decode.JobCounts), arguments))

    async def page(self, state: str, task: str | None, key: Data | None, cursor: str) -> Page:
        selector = _encode.text(_fields.JOB_SELECTOR_TOPIC, "task", task) + _encode.string(_fields.JOB_SELECTOR_KEY, key)
        arguments = [
            *self._address(_fields.LIST_JOBS_BY_STATE_ARGS_QUEUE_NAME, _fields.LIST_JOBS_BY_STATE_ARGS_SUBSCRIBER),
            _encode.text(_fields.LIST_JOBS_BY_STATE_ARGS_STATE, "state", state),
            _encode.nested(_fields.LIST_JOBS_BY_STATE_ARGS_SELECTOR, selector),
            _encode.string(_fields.LIST_JOBS_BY_STATE_ARGS_CURSOR, cursor),
            _encode.number(_fields.LIST_JOBS_BY_STATE_ARGS_LIMIT, _encode.I32, _PAGE_JOBS),
        ]
        read: _decode.JobPage = await self._tries(check=_check_complete).call("listJobsByState", _decode.struct(_decode.JobPage), arguments)
        return Page([public_job(each) for each in read.jobs], read.cursor)

    async def retry_job(self, job_id: str | None) -> bool:
        arguments = [
            *self._address(_fields.RETRY_JOB_ARGS_QUEUE_NAME, _fields.RETRY_JOB_ARGS_SUBSCRIBER),
            _job_status.id_field(_fields.RETRY_JOB_ARGS_JOB_ID, job_id),
        ]
        # The job could die again before a repeat, which would then retry it twice.
        change: _decode.JobChange = await self._tries(repeatable_until=0).call("retryJob", _decode.struct(_decode.JobChange), arguments)
        return change.applied

    async def pause(self, task: str | None) -> None:
        if task is None:
            arguments = self._address(_fields.PAUSE_SUBSCRIBER_ARGS_QUEUE_NAME, _fields.PAUSE_SUBSCRIBER_ARGS_SUBSCRIBER)
            await self._tries().call("pauseSubscriber", _decode.VOID, arguments)
        else:
            arguments = self._address(_fields.PAUSE_TOPICS_ARGS_QUEUE_NAME, _fields.PAUSE_TOPICS_ARGS_SUBSCRIBER)
            await self._tries().call("pauseTopics", _decode.VOID, [*arguments, _topics(_fields.PAUSE_TOPICS_ARGS_TOPICS, task)])

    async def unpause(self, task: str | None) -> None:
        if task is None:
            arguments = self._address(_fields.UNPAUSE_SUBSCRIBER_ARGS_QUEUE_NAME, _fields.UNPAUSE_SUBSCRIBER_ARGS_SUBSCRIBER)
            await self._tries().call("unpauseSubscriber", _decode.VOID, arguments)
        else:
            arguments = self._address(_fields.UNPAUSE_TOPICS_ARGS_QUEUE_NAME, _fields.UNPAUSE_TOPICS_ARGS_SUBSCRIBER)
            await self._tries().call("unpauseTopics", _decode.VOID, [*arguments, _topics(_fields.UNPAUSE_TOPICS_ARGS_TOPICS, task)])

    async def wait(self, job_id: str | None, seconds: float) -> JobStatus:
        arguments = [
            *self._address(_fields.AWAIT_JOB_ARGS_QUEUE_NAME, _fields.AWAIT_JOB_ARGS_SUBSCRIBER),
            _job_status.id_field(_fields.AWAIT_JOB_ARGS_JOB_ID, job_id),
        ]
        polls = asyncio.ensure_future(self._poll_until(time.monotonic() + seconds, arguments))
        # The broker answers at the deadline, and that answer needs time to arrive.
        if not await within(seconds + MIN_TIMEOUT_SECONDS, polls):
            raise TimedOutError(f"no broker has said within {seconds:g} s whether job {job_id} has ended")
        status = polls.result()
        if status.state in _UNFINISHED:
            raise TimedOutError(f"job {job_id} is still {status.state} after {seconds:g} s")
        return status

    async def _poll_until(self, deadline: float, arguments: list[bytes]) -> JobStatus:
        while True:
            status = await self._poll(deadline, arguments)
            if status.state not in _UNFINISHED or time.monotonic() >= deadline:
                return status

    async def _poll(self, deadline: float, arguments: list[bytes]) -> JobStatus:
        """`Tries` does not fit, because it would take the silence of a wait for a failure."""
        retries = Retries(self._destination.retry_for)
        while True:
            seconds = max(0, min(deadline - time.monotonic(), _POLL_SECONDS))
            held = _encode.number(_fields.AWAIT_JOB_ARGS_WAIT_MS, _encode.I32, math.ceil(seconds * 1000))
            try:
                return _job_status.public(await self._destination.brokers.long_poll("awaitJob", _job_status.STATUS, [*arguments, held], seconds))
            except Error as error:
                await retries.pause_or_raise(error)

    def _address(self, queue_field: int, subscriber_field: int) -> list[bytes]:
        return [_encode.string(queue_field, self._destination.queue), _encode.string(subscriber_field, SUBSCRIBER)]

    def _tries(self, repeatable_until: float = math.inf, check: Callable[[Any], None] = lambda _: None) -> Tries:
        return Tries(self._destination, time.monotonic(), repeatable_until, check=check)


def _topics(field: int, task: str) -> bytes:
    _encode.text(field, "task", task)
    return _encode.topics(field, task)


def _check_complete(page: _decode.JobPage) -> None:
    if page.warnings:
        raise BrokerError("; ".join(page.warnings), ErrorCode.OFFLINE)
