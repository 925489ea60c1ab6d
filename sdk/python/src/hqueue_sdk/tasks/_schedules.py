"""Declares the schedules in the code, and reports the stored ones that the code no longer has."""

import dataclasses
import functools
from collections import Counter
from collections.abc import Container, Iterator, Mapping

from .. import _decode, _encode, _fields
from .._errors import Error, ErrorCode, UnsupportedError, has_code
from .._runtime import block_on
from .._threads import logger
from ._request import Request
from ._sender import Sender
from ._worker import Worker

_PAGE = 1000
"""The most that a broker returns."""
_MAX_PAGES = 100
"""Every worker reads the list when it starts, so this bounds the load that a deployment puts on the brokers."""
_MAX_NAMED = 20
"""Keeps the report to one readable line."""
_SCHEDULES = _decode.list_of(_decode.struct(_decode.DelayedPut))


def declare(worker: Worker, sender: Sender, schedules: Mapping[str, Request]) -> None:
    try:
        for request in schedules.values():
            worker.retrying(sender, functools.partial(sender.put, request))
    except Error as error:
        if not has_code(error, ErrorCode.FORBIDDEN):
            raise
        text = "the worker runs without declaring its schedules (%s), because that needs the grant produce:%s"
        logger.warning(text, ", ".join(schedules), sender.name)


def restore(worker: Worker, sender: Sender, schedules: Mapping[str, Request]) -> None:
    """Declares the missing schedules. It keeps the stored ones, so that two versions of the code do not overwrite each other."""
    for request in schedules.values():
        try:
            worker.retrying(sender, functools.partial(sender.put_once, dataclasses.replace(request, if_pending="keep")))
        except Error as error:
            # A missing grant was reported at the start.
            if not has_code(error, ErrorCode.FORBIDDEN):
                logger.warning("cannot declare the schedule of task %r again: %s", request.task, error)


def report_stale(worker: Worker, sender: Sender, tasks: Container[str], schedules: Container[str]) -> None:
    """Deletes nothing, because a newer version of the code may be running beside this one."""
    stale: Counter[str] = Counter()
    try:
        for stored in _stored(worker, sender):
            task = stored.topic.decode(errors="surrogateescape")
            # A schedule with another name or key was made at run time, for example for one customer.
            is_declared = stored.name == task and stored.key == stored.topic
            if task not in tasks or (is_declared and task not in schedules):
                stale[task] += 1
    except UnsupportedError:
        return
    except Error as error:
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
