"""Named delayed puts and schedules: their requests, and the call that stores them."""

import math
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Literal, NamedTuple

from . import _decode, _encode, _fields
from ._brokers import Brokers
from ._encode import BOOL, I64, STRUCT
from ._message import Data, Receipt
from ._put import PUBLISHED, due_fields, due_ms

IfPending = Literal["replace", "keep"]

_SHORTEST_DELAY_MS = 1
"""Zero would mean "no delay" on the wire, which the broker refuses for a name, and which starts an interval one period later."""


class Naming(NamedTuple):
    """The arguments of `put` that only a named put can have."""

    name: str | None
    if_pending: IfPending | None
    cron: str | None
    time_zone: str | None
    every: float | timedelta | None


def encode(
    queue: str,
    topic: Data,
    value: Data,
    key: Data | None,
    headers: Mapping[str, Data] | None,
    partition: int | None,
    idempotency_key: Data | None,
    delay: float | timedelta | None,
    deliver_at: datetime | None,
    naming: Naming,
) -> bytes:
    """Returns the arguments of `publishNamed`. Like `_put.encode`, it runs on the caller's thread."""
    encoded_naming = encode_naming(naming)
    if partition is not None or idempotency_key is not None:
        raise ValueError("a name excludes partition and idempotency_key")
    return arguments_of(queue, encode_request(_encode.message(topic, value, headers), key, delay, deliver_at, naming), encoded_naming)


def arguments_of(queue: str, request: bytes, naming: bytes) -> bytes:
    """Takes the fields of the request and of its naming."""
    named = _encode.string(_fields.PUBLISH_NAMED_ARGS_QUEUE_NAME, queue)
    return named + _encode.nested(_fields.PUBLISH_NAMED_ARGS_REQUEST, request) + _encode.nested(_fields.PUBLISH_NAMED_ARGS_NAMING, naming)


def encode_request(message: bytes, key: Data | None, delay: float | timedelta | None, deliver_at: datetime | None, naming: Naming) -> bytes:
    delay_ms, deliver_at_ms = due_ms(delay, deliver_at)
    if delay_ms is None and deliver_at_ms is None:
        if naming.cron is None and naming.every is None:
            raise ValueError("a name needs delay, deliver_at, cron or every")
    elif not delay_ms and not deliver_at_ms:
        delay_ms = _SHORTEST_DELAY_MS
    messages = _encode.sequence(_fields.PUBLISH_REQUEST_MESSAGES, STRUCT, [message])
    return messages + _encode.string(_fields.PUBLISH_REQUEST_KEY, key) + due_fields(delay_ms, deliver_at_ms)


def encode_naming(naming: Naming) -> bytes:
    if naming.name is None:
        raise ValueError("if_pending, cron, time_zone and every need a name")
    if naming.if_pending not in (None, "replace", "keep"):
        raise ValueError(f"invalid if_pending {naming.if_pending!r}: expected 'replace' or 'keep'")
    if naming.time_zone is not None and naming.cron is None:
        raise ValueError("time_zone needs cron")
    if naming.cron is not None and naming.every is not None:
        raise ValueError("cron and every cannot be combined")
    fields = (
        _encode.text(_fields.NAMING_NAME, "name", naming.name),
        _encode.number(_fields.NAMING_KEEP_PENDING, BOOL, naming.if_pending == "keep"),
        _encode.text(_fields.NAMING_CRON, "cron", naming.cron),
        _encode.text(_fields.NAMING_TIME_ZONE, "time_zone", naming.time_zone),
        _encode.number(_fields.NAMING_EVERY_MS, I64, None if naming.every is None else interval_ms(naming.every)),
    )
    return b"".join(fields)


def interval_ms(every: float | timedelta) -> int:
    """The broker checks the range, but would take zero for no interval."""
    seconds = every.total_seconds() if isinstance(every, timedelta) else every
    if not isinstance(seconds, int | float):
        raise TypeError("every must be seconds or a timedelta")
    if not (math.isfinite(seconds) and round(seconds * 1000) > 0):
        raise ValueError(f"invalid every {every!r}: expected 1 s to 366 days")
    return round(seconds * 1000)


async def publish(brokers: Brokers, arguments: bytes) -> Receipt:
    """A put that may have been stored is not repeated: it may also have been released, which frees its name."""
    return receipt(await brokers.call_at_most_once("publishNamed", PUBLISHED, arguments))


def receipt(result: _decode.Published) -> Receipt:
    return Receipt(result.partition, None, result.duplicate, result.handle, result.replaced)
