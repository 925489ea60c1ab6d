"""Single puts: their requests, and how they get to the broker."""

import functools
import struct
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from types import NoneType
from typing import Any

from . import _decode, _encode, _fields, _runtime
from ._brokers import Brokers, Progress
from ._encode import BOOL, I16, I32, I64, STOP, STRUCT
from ._errors import Error
from ._loans import CAN_LEND, Loan, Loans
from ._message import Data, MessageId, Receipt, epoch_ms
from ._silence import Patience
from ._threads import has_greenlets
from ._watchdog import CHECK_SECONDS

PUBLISHED = _decode.struct(_decode.Published)
_REQUEST_HEAD = _encode.field_head(STRUCT, _fields.PUBLISH_ARGS_REQUEST) + _encode.sequence_head(_fields.PUBLISH_REQUEST_MESSAGES, STRUCT, 1)
_CALL_HEAD = _encode.call_head("publish")

# The usual reply begins with these bytes, with a number after each part. Reading them directly costs a fraction of Thrift's decoder.
_STORED_PARTS = (
    b"\x80\x01\x00\x02" + _CALL_HEAD[4:] + _encode.field_head(STRUCT, 0) + _encode.field_head(I16, _fields.PUBLISH_RESULT_PARTITION_ID),
    _encode.sequence_head(_fields.PUBLISH_RESULT_IDS, STRUCT, 1) + _encode.field_head(I64, _fields.MESSAGE_ID_TIMESTAMP),
    _encode.field_head(I16, _fields.MESSAGE_ID_SEQUENCE_ID),
    STOP + _encode.field_head(BOOL, _fields.PUBLISH_RESULT_DUPLICATE),
)
_STORED = struct.Struct(">{}sh{}sq{}sh{}s?".format(*map(len, _STORED_PARTS)))
_COUNTED_PARTS = (*_STORED_PARTS, _encode.field_head(I32, _fields.PUBLISH_RESULT_PARTITIONS))
_COUNTED = struct.Struct(f"{_STORED.format}{len(_COUNTED_PARTS[-1])}si")


@functools.lru_cache(maxsize=1024)
def _arguments_head(queue: str) -> bytes:
    return _encode.string(_fields.PUBLISH_ARGS_QUEUE_NAME, queue) + _REQUEST_HEAD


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
) -> bytes:
    """Returns the arguments of `publish`. This runs on the caller's thread, because a mapping or a time zone may run application code."""
    parts = [_arguments_head(queue), _encode.message(topic, value, headers)]
    if partition is not None:
        if partition < 0:
            raise ValueError(f"invalid partition {partition}")
        parts.append(_encode.number(_fields.PUBLISH_REQUEST_PARTITION_ID, I16, partition))
    if key is not None:
        parts.append(_encode.string(_fields.PUBLISH_REQUEST_KEY, key))
    if idempotency_key is not None:
        if not idempotency_key:
            raise ValueError("the idempotency key is empty")
        parts.append(_encode.string(_fields.PUBLISH_REQUEST_IDEMPOTENCY_KEY, idempotency_key))
    if delay is not None or deliver_at is not None:
        parts.append(due_fields(*due_ms(delay, deliver_at)))
    parts.append(STOP)
    return b"".join(parts)


def due_ms(delay: float | timedelta | None, deliver_at: datetime | None) -> tuple[int | None, int | None]:
    """Returns both arguments in milliseconds."""
    seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
    if not isinstance(seconds, (int, float, NoneType)) or not isinstance(deliver_at, (datetime, NoneType)):
        raise TypeError("delay must be seconds or a timedelta, and deliver_at a datetime")
    return None if seconds is None else round(seconds * 1000), None if deliver_at is None else epoch_ms(deliver_at)


@functools.lru_cache(maxsize=1024)
def due_fields(delay_ms: int | None, deliver_at_ms: int | None) -> bytes:
    """Leaves out zero, which a broker takes as absent."""
    deliver_at = _encode.number(_fields.PUBLISH_REQUEST_DELIVER_AT_MS, I64, deliver_at_ms or None)
    return deliver_at + _encode.number(_fields.PUBLISH_REQUEST_DELAY_MS, I64, delay_ms or None)


def _receipt(result: _decode.Published) -> Receipt:
    return Receipt(result.partition, result.ids[0].public() if result.ids else None, result.duplicate, result.handle)


async def publish(brokers: Brokers, arguments: bytes, is_idempotent: bool, progress: Progress | None = None) -> Receipt:
    """Puts from the I/O thread."""
    patience = Patience() if is_idempotent else None

    async def attempt() -> Receipt:
        return _receipt(await brokers.call("publish", PUBLISHED, arguments, patience=patience, progress=progress))

    return await (brokers.retrying(attempt) if is_idempotent else attempt())


def can_borrow() -> bool:
    return CAN_LEND and not has_greenlets()


def publish_blocking(brokers: Brokers, arguments: bytes, is_idempotent: bool) -> Receipt:
    """Puts from the calling thread if it can borrow a connection."""
    if not can_borrow():
        return _runtime.block_on(publish(brokers, arguments, is_idempotent))
    _runtime.check_can_wait()
    loans = brokers.loans
    progress = Progress()
    try:
        receipt = call_here(brokers, progress, _encode.frame(_CALL_HEAD, arguments), _read_receipt)
        return receipt or _runtime.block_on(_publish_and_lend(brokers, arguments, is_idempotent, progress))
    finally:
        if progress.loans:
            _runtime.call_soon(functools.partial(abandon, loans, progress.loans))


def call_here[T](brokers: Brokers, progress: Progress, request: bytes, read: Callable[[bytes], T | None]) -> T | None:
    """Makes a call on a borrowed connection. If this returns None, the I/O thread has to make or finish the call, with `progress`."""
    loans = brokers.loans
    held = progress.loans
    if not brokers.is_closed:
        loans.borrow_into(held, brokers.preferred)
    if not held:
        return None
    if not held[0].is_ready():
        _runtime.call_soon(functools.partial(_return, brokers, held))
        return None
    progress.maybe_stored = True
    reply = held[0].exchange(request, min(CHECK_SECONDS, brokers.timeout))
    result = None if reply is None else read(reply)
    if result is not None:
        held[0].finish()
        loans.give_back(held)
        if brokers.is_closed:
            _runtime.call_soon(brokers.close)
    return result


def _return(brokers: Brokers, held: list[Loan]) -> None:
    """This runs before the put's own job, which then finds the list empty."""
    brokers.take_back(held.pop())


def abandon(loans: Loans, held: list[Loan]) -> None:
    """Closes the connection of a caller that was interrupted, because the reply must not reach another put."""
    if held:
        loans.take_back(held.pop()).close()


def _read_receipt(reply: bytes) -> Receipt | None:
    """Returns None for an error."""
    if len(reply) > _STORED.size and (found := _STORED.unpack_from(reply))[::2] == _STORED_PARTS:
        partition, timestamp, sequence, is_duplicate = found[1::2]
        return Receipt(partition, MessageId(timestamp, sequence), is_duplicate)
    result = read_result(reply, "publish", PUBLISHED)
    return None if result is None else _receipt(result)


def read_lone(reply: bytes) -> _decode.Published | None:
    """Reads the usual reply to a put of one message, up to the partition count. Returns None for any other reply."""
    if len(reply) <= _COUNTED.size or (found := _COUNTED.unpack_from(reply))[::2] != _COUNTED_PARTS:
        return None
    stored = _decode.Id()
    result = _decode.Published()
    result.partition, stored.timestamp, stored.sequence, result.duplicate, result.partitions = found[1::2]
    result.ids = [stored]
    return result


def read_result(reply: bytes, method: str, returns: _decode.Kind) -> Any:
    """Decodes a reply on an application's thread. Returns None for an error."""
    try:
        return _decode.reply(reply, method, returns)
    except Error as error:
        # The decoder wraps every exception, including one that a signal handler has raised.
        if error.__cause__ is not None:
            raise error.__cause__ from None
        return None


async def _publish_and_lend(brokers: Brokers, arguments: bytes, is_idempotent: bool, progress: Progress) -> Receipt:
    receipt = await publish(brokers, arguments, is_idempotent, progress)
    brokers.lend()
    return receipt
