"""Declares the schedules in the code, and reports the stored ones that the code no longer has or that differ from it."""

import dataclasses
import functools
import hashlib
from collections import Counter
from collections.abc import Container, Iterator

from .. import _decode, _encode, _fields, _named
from .._errors import BrokerError, Error, ErrorCode, has_code
from .._runtime import block_on
from .._threads import logger
from ._request import Request
from ._sender import Sender
from ._task import Put
from ._worker import Worker

_RESTORE_SECONDS = 20
"""A schedule returns soon after a truncation, at the cost of three small calls a minute from each worker."""
_PAGE = 1000
"""The most that a broker returns."""
_MAX_PAGES = 100
"""Every worker reads the list when it starts, so this bounds the load that a deployment puts on the brokers."""
_MAX_NAMED = 20
"""Keeps the report to one readable line."""
_SCHEDULES = _decode.list_of(_decode.struct(_decode.DelayedPut))


class Declarations:
    """Keeps the schedules stored while one worker runs. Other threads may add to `schedules`."""

    def __init__(self, worker: Worker, sender: Sender, schedules: dict[str, Request]) -> None:
        self._worker = worker
        self._sender = sender
        self._schedules = schedules
        self._declared: set[str] = set()
        self._unreported: dict[str, str] = {}
        self._compared: dict[str, str | None] = {}
        """The handle of each schedule when it was last compared. Every declaration and occurrence changes that."""
        self._differences: dict[str, str] = {}

    def declare(self) -> None:
        for request in self._schedules.copy().values():
            self._put(self._sender.put, request)
        self._report()

    def restore(self) -> None:
        for request in self._schedules.copy().values():
            try:
                self._put(self._sender.put_once, request)
            except Error as error:
                if has_code(error, ErrorCode.FORBIDDEN):
                    raise
                logger.warning("cannot declare the schedule of task %r again: %s", request.task, error)
        self._report()

    def _report(self) -> None:
        if self._unreported:
            self._worker.on_declared(self._unreported)
            self._unreported = {}

    def restore_seconds(self) -> float | None:
        return _RESTORE_SECONDS if self._schedules else None

    def _put(self, put: Put, request: Request) -> None:
        """Only the first declaration replaces a stored schedule, so that two versions of the code do not keep overwriting each other."""
        name = f"{self._sender.name}/{request.task}"
        digest = _digest(request)
        is_repeated = self._worker.kept_schedules.get(name) == digest or request.task in self._declared
        self._declared.add(request.task)
        if is_repeated:
            request = dataclasses.replace(request, if_pending="keep")
        try:
            receipt = self._worker.retrying(self._sender, functools.partial(put, request))
        except Error as error:
            if has_code(error, ErrorCode.FORBIDDEN):
                raise BrokerError(f"the schedule of task {request.task!r}: {error}", ErrorCode.FORBIDDEN) from None
            raise
        if not is_repeated:
            self._unreported[name] = digest
        if is_repeated and not receipt.duplicate:
            logger.warning("restored the schedule of task %r, which was missing from queue %r", request.task, self._sender.name)
        if receipt.duplicate and receipt.handle != self._compared.get(request.task):
            self._compare(request, receipt.handle)

    def _compare(self, request: Request, handle: str | None) -> None:
        """Warns once about each stored rule that differs. After a failure, the next declaration compares them again."""
        try:
            stored = _different_rule(self._sender, request)
        except Error as error:
            logger.debug("cannot compare the schedule of task %r: %s", request.task, error)
            return
        if stored and stored != self._differences.get(request.task):
            text = "the stored schedule of task %r in queue %r differs from the code, and has the rule %s. %s"
            logger.warning(text, request.task, self._sender.name, stored, "If this version should apply, restart one of its workers")
        self._compared[request.task] = handle
        self._differences[request.task] = stored


def _digest(request: Request) -> str:
    """Tells whether a child has imported another declaration than its predecessor, as after an edit in place."""
    declaration = (request.cron, request.time_zone, request.every, request.value)
    return hashlib.sha256(repr(declaration).encode()).hexdigest()[:16]


def _different_rule(sender: Sender, request: Request) -> str:
    """Describes the stored rule, unless it is that of the request."""
    every_ms = 0 if request.every is None else _named.interval_ms(request.every)
    arguments = (
        _encode.string(_fields.COMPARE_SCHEDULE_ARGS_QUEUE_NAME, sender.name),
        _encode.string(_fields.COMPARE_SCHEDULE_ARGS_NAME, request.task),
        _encode.string(_fields.COMPARE_SCHEDULE_ARGS_KEY, request.task),
        _encode.string(_fields.COMPARE_SCHEDULE_ARGS_CRON, request.cron or ""),
        _encode.string(_fields.COMPARE_SCHEDULE_ARGS_TIME_ZONE, request.time_zone or ""),
        _encode.number(_fields.COMPARE_SCHEDULE_ARGS_EVERY_MS, _encode.I64, every_ms),
    )
    stored: str = block_on(sender.client._brokers.call("compareSchedule", _decode.TEXT, *arguments))
    return stored


def report_stale(worker: Worker, sender: Sender, tasks: Container[str], unscheduled: Container[str]) -> None:
    """Deletes nothing, because a newer version of the code may be running beside this one.

    `unscheduled` has the tasks that this worker runs, and for which it declares no schedule.
    """
    stale: Counter[str] = Counter()
    try:
        for stored in _stored(worker, sender):
            task = stored.topic.decode(errors="surrogateescape")
            # A schedule with another name or key was made at run time, for example for one customer.
            is_declared = stored.name == task and stored.key == stored.topic
            if task not in tasks or (is_declared and task in unscheduled):
                stale[task] += 1
    except Error as error:
        worker.check_running()
        logger.warning("cannot list the schedules of queue %r: %s", sender.name, error)
    if stale:
        named = [repr(task) if count == 1 else f"{task!r} ({count} schedules)" for task, count in stale.most_common(_MAX_NAMED)]
        more = f" and {len(stale) - len(named)} more" if len(stale) > len(named) else ""
        text = "queue %r has schedules that this code does not have, for the tasks %s%s. See `hqueue delayed list %s --schedules`"
        logger.warning(text, sender.name, ", ".join(named), more, sender.name)


def _stored(worker: Worker, sender: Sender) -> Iterator[_decode.DelayedPut]:
    after = ""
    for _ in range(_MAX_PAGES):
        worker.check_running()
        arguments = (
            _encode.string(_fields.LIST_SCHEDULES_ARGS_QUEUE_NAME, sender.name),
            _encode.string(_fields.LIST_SCHEDULES_ARGS_AFTER_HANDLE, after),
            _encode.number(_fields.LIST_SCHEDULES_ARGS_LIMIT, _encode.I32, _PAGE),
        )
        page = block_on(sender.client._brokers.call_with_retries("listSchedules", _SCHEDULES, *arguments))
        if not page:
            return
        yield from page
        after = page[-1].handle
    logger.info("checked only the first %d schedules of queue %r", _MAX_PAGES * _PAGE, sender.name)
