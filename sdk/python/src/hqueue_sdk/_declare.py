"""Tells the broker what the code says about a queue, which creates the queue if it is missing."""

import logging
import math
from datetime import timedelta
from typing import NamedTuple

from . import _decode, _encode, _fields, _runtime
from ._brokers import Brokers
from ._encode import BOOL, I32, I64
from ._errors import BrokerError, Error, ErrorCode, has_code
from ._silence import Patience

_DEFAULT_TTL = timedelta(days=7)
_WARNINGS = _decode.list_of(_decode.TEXT)

_logged: set[tuple[str, str]] = set()
"""The warnings that this process has logged, with their queues. It belongs to the I/O thread."""


class Spec(NamedTuple):
    queue: str
    argument: bytes
    """That of `declareQueue`."""
    command: str
    """Creates the queue from the command line."""


def specify(name: str, partitions: int, ttl: float | timedelta | None, *, for_jobs: bool = False, dedup_ms: int | None = None) -> Spec:
    given = _DEFAULT_TTL if ttl is None else ttl
    seconds = given.total_seconds() if isinstance(given, timedelta) else given
    if not (isinstance(seconds, int | float) and 1 <= seconds < math.inf):
        raise ValueError(f"invalid ttl {ttl!r}: expected seconds or a timedelta, at least 1 s")
    if not (isinstance(partitions, int) and 1 <= partitions <= 32767):
        raise ValueError("partitions must be 1 to 32767")
    argument = _encode.nested(
        _fields.DECLARE_QUEUE_ARGS_SPEC,
        _encode.string(_fields.QUEUE_SPEC_NAME, name),
        _encode.number(_fields.QUEUE_SPEC_PARTITIONS, I32, partitions),
        _encode.number(_fields.QUEUE_SPEC_TTL_SECONDS, I64, round(seconds)),
        _encode.number(_fields.QUEUE_SPEC_TTL_IS_DEFAULT, BOOL, ttl is None),
        _encode.options(_fields.QUEUE_SPEC_CONFIGURATION, {}),
        _encode.number(_fields.QUEUE_SPEC_DEDUP_WINDOW_MS, I64, dedup_ms),
        _encode.string(_fields.QUEUE_SPEC_PURPOSE, "jobs" if for_jobs else None),
    )
    command = f"hqueue create {name} --partitions {partitions}"
    if ttl is not None:
        command += f" --ttl {round(seconds)}"
    return Spec(name, argument, command)


class Declaration:
    def __init__(self, brokers: Brokers, spec: Spec) -> None:
        self.is_due = True
        """Whether no broker has got it yet."""
        self._brokers = brokers
        self._spec = spec

    async def send(self) -> None:
        brokers = self._brokers
        spec = self._spec
        patience = Patience()
        try:
            warnings = await brokers.retrying(lambda: brokers.call("declareQueue", _WARNINGS, spec.argument, patience=patience))
        except Error as error:
            if has_code(error, ErrorCode.FORBIDDEN):
                message = f"this client cannot declare queue {spec.queue!r} ({error}). If it does not exist, run `{spec.command}` as an admin"
                raise BrokerError(message, ErrorCode.FORBIDDEN) from error
            # A caller that is enqueueing has not sent its job yet.
            error.maybe_stored = False
            raise
        self.is_due = False
        for warning in warnings:
            if (spec.queue, warning) not in _logged:
                _logged.add((spec.queue, warning))
                _runtime.log(logging.WARNING, "queue %r: %s", spec.queue, warning)
