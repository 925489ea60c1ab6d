"""Keeps revocations for tasks that wait longer than the control queue keeps a command.

A tombstone is a named put in the control queue with the longest delay. A worker can look it up by name, and it needs no further grant.
"""

import asyncio
import hashlib
import time
from collections.abc import Sequence

from .. import _decode, _encode, _fields, _put
from .._blocking import Queue
from .._errors import Error, ErrorCode, has_code
from .._message import Message
from .._runtime import block_on
from ..tasks._request import Request
from . import _envelope

_LIFE_SECONDS = 366 * 86400
_RECENT_SECONDS = 3600
"""A worker has seen every command since a task of this age was sent, so most tasks need no look-up."""
_REUSE_SECONDS = 3 * 3600
"""A task that is sent this long after a revocation may use its id again, as with Celery's default."""
_PARALLEL_PUTS = 16


def _name(task_id: str) -> str:
    """An id can be longer than a name."""
    return hashlib.sha256(task_id.encode()).hexdigest()


async def store(control: Queue, task_ids: Sequence[str]) -> None:
    async def put(task_id: str) -> None:
        request = Request(task="revoked", value=task_id.encode(), name=_name(task_id), delay=_LIFE_SECONDS)
        await control._brokers.call_with_retries("publishNamed", _put.PUBLISHED, request.encode_named(control.name))

    for start in range(0, len(task_ids), _PARALLEL_PUTS):
        await asyncio.gather(*map(put, task_ids[start : start + _PARALLEL_PUTS]))


def revoked_id(control: Queue, message: Message) -> str | None:
    """Returns the id of an old task if it was revoked."""
    sent = _envelope.sent_at(message)
    if sent is None or time.time() - sent < _RECENT_SECONDS or (task_id := _envelope.task_id(message)) is None:
        return None
    arguments = (
        _encode.string(_fields.FIND_NAMED_ARGS_QUEUE_NAME, control.name),
        _encode.string(_fields.FIND_NAMED_ARGS_NAME, _name(task_id)),
        _encode.string(_fields.FIND_NAMED_ARGS_KEY, _name(task_id)),
        _encode.number(_fields.FIND_NAMED_ARGS_WITH_MESSAGE, _encode.BOOL, False),
    )
    try:
        found = block_on(control._brokers.call("findNamed", _decode.list_of(_decode.struct(_decode.DelayedPut)), *arguments))
    except Error as error:
        if has_code(error, ErrorCode.NOT_FOUND):
            return None
        raise
    return task_id if found and sent < found[0].deliver_at_ms / 1000 - _LIFE_SECONDS + _REUSE_SECONDS else None
