"""Creates a queue if it is missing."""

import math
from datetime import timedelta
from typing import NamedTuple

from . import _decode, _encode, _fields
from ._brokers import Brokers
from ._encode import I32, I64
from ._errors import BrokerError, Error, ErrorCode, has_code
from ._silence import Patience


class Spec(NamedTuple):
    argument: bytes
    """That of `createQueue`."""
    command: str
    """Creates the queue from the command line."""


def specify(name: str, partitions: int, ttl: float | timedelta, *, for_jobs: bool = False, dedup_ms: int | None = None) -> Spec:
    """The broker reports a queue for jobs while it has no subscriber."""
    seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
    if not (isinstance(seconds, int | float) and 1 <= seconds < math.inf):
        raise ValueError(f"invalid ttl {ttl!r}: expected seconds or a timedelta, at least 1 s")
    if not (isinstance(partitions, int) and 1 <= partitions <= 32767):
        raise ValueError("partitions must be 1 to 32767")
    argument = _encode.nested(
        _fields.CREATE_QUEUE_ARGS_SPEC,
        _encode.string(_fields.QUEUE_SPEC_NAME, name),
        _encode.number(_fields.QUEUE_SPEC_PARTITIONS, I32, partitions),
        _encode.number(_fields.QUEUE_SPEC_TTL_SECONDS, I64, round(seconds)),
        _encode.options(_fields.QUEUE_SPEC_CONFIGURATION, {}),
        _encode.number(_fields.QUEUE_SPEC_DEDUP_WINDOW_MS, I64, dedup_ms),
        _encode.string(_fields.QUEUE_SPEC_PURPOSE, "jobs" if for_jobs else ""),
    )
    window = "" if dedup_ms is None else f" --dedup-window {math.ceil(dedup_ms / 1000)}s"
    return Spec(argument, f"hqueue create {name} --partitions {partitions} --ttl {round(seconds)}{window}")


async def ensure(brokers: Brokers, name: str, spec: Spec) -> None:
    named = _encode.string(_fields.DESCRIBE_QUEUE_ARGS_QUEUE_NAME, name)
    patience = Patience()
    try:
        # Unlike creating a queue, this needs no admin grant.
        await brokers.retrying(lambda: brokers.call("describeQueue", _decode.struct(_decode.Described), named, patience=patience))
        return
    except Error as error:
        if not has_code(error, ErrorCode.NOT_FOUND):
            raise
    try:
        await brokers.call_with_retries("createQueue", _decode.list_of(_decode.TEXT), spec.argument)
    except Error as error:
        if has_code(error, ErrorCode.FORBIDDEN):
            message = f"queue {name!r} does not exist, and this client cannot create it ({error}): run `{spec.command}` as an admin"
            raise BrokerError(message, ErrorCode.FORBIDDEN) from error
        if not has_code(error, ErrorCode.EXISTS):
            raise
