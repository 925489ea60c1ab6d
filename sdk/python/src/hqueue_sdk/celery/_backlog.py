"""Counts and purges the tasks of a queue."""

from typing import NamedTuple

from .. import _decode, _encode, _fields
from .._blocking import Queue
from .._errors import BrokerError, Error, ErrorCode, has_code
from ._consumer import SUBSCRIBER


class Backlog(NamedTuple):
    due: int
    """Includes the tasks that workers have not acknowledged yet."""
    delayed: int


async def count(queue: Queue) -> Backlog | None:
    """Returns None if the queue does not exist."""
    try:
        return await queue._brokers.retrying(lambda: _count_once(queue))
    except Error as error:
        if has_code(error, ErrorCode.NOT_FOUND):
            return None
        raise


async def _count_once(queue: Queue) -> Backlog:
    named = _encode.string(_fields.QUEUE_STATUS_ARGS_QUEUE_NAME, queue.name)
    status: _decode.QueueStatus = await queue._brokers.call("queueStatus", _decode.struct(_decode.QueueStatus), named)
    subscription = next((each for each in status.subscriptions if each.name == SUBSCRIBER), None)
    is_opening = subscription is not None and subscription.lag_partial
    if is_opening or any(each.state == "offline" for each in status.partitions):
        raise BrokerError(f"the size of queue {queue.name!r} is unknown while a partition is offline", ErrorCode.OFFLINE)
    if subscription is None:
        return Backlog(sum(each.messages for each in status.partitions), status.delayed)
    return Backlog(subscription.lag_messages, status.delayed)


async def purge(queue: Queue) -> int:
    """Returns how many tasks the queue had just before."""
    total = sum(await count(queue) or ())
    if total:
        named = _encode.string(_fields.TRUNCATE_QUEUE_ARGS_QUEUE_NAME, queue.name)
        await queue._brokers.call_at_most_once("truncateQueue", _decode.VOID, named)
    return total
