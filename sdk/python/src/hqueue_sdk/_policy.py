"""A task's policy, and the list of tasks that a worker sends when it attaches."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Literal

from . import _encode, _fields
from ._encode import BOOL, I32, I64, STOP, STRUCT
from ._errors import BrokerError, ErrorCode

Missed = Literal["run", "skip"]

# The limits of the protocol.
_MAX_ATTEMPTS = 2**31 - 1
_MAX_SECONDS = 365 * 86400
_MAX_SLOTS = 10_000
_MAX_TASKS = 10_000


class Policy:
    def __init__(
        self,
        *,
        attempts: int | None = None,
        retry_min: float | timedelta | None = None,
        retry_max: float | timedelta | None = None,
        timeout: float | timedelta | None = None,
        expires: float | timedelta | None = None,
        missed: Missed = "run",
        slots: int | None = None,
    ) -> None:
        if slots is not None and (isinstance(slots, bool) or not isinstance(slots, int) or not 1 <= slots <= _MAX_SLOTS):
            raise ValueError(f"invalid slots {slots!r}: expected an integer from 1 to {_MAX_SLOTS}")
        if attempts is not None and not (isinstance(attempts, int) and attempts >= 1):
            raise ValueError("attempts must be a positive integer")
        if missed not in ("run", "skip"):
            raise ValueError(f"invalid missed {missed!r}: expected 'run' or 'skip'")
        retry_min_ms = _milliseconds("retry_min", retry_min)
        retry_max_ms = _milliseconds("retry_max", retry_max)
        if retry_min_ms and retry_max_ms and retry_min_ms > retry_max_ms:
            raise ValueError("retry_min must not be longer than retry_max")
        self.slots = slots
        self.timeout_ms = _milliseconds("timeout", timeout)
        fields = (
            _encode.number(_fields.TASK_ATTEMPTS, I32, attempts and min(attempts, _MAX_ATTEMPTS)),
            _encode.number(_fields.TASK_RETRY_MIN_MS, I64, retry_min_ms),
            _encode.number(_fields.TASK_RETRY_MAX_MS, I64, retry_max_ms),
            _encode.number(_fields.TASK_TIMEOUT_MS, I64, self.timeout_ms),
            _encode.number(_fields.TASK_EXPIRES_MS, I64, _milliseconds("expires", expires)),
            _encode.number(_fields.TASK_SKIPS_MISSED, BOOL, True if missed == "skip" else None),
        )
        self.fields = b"".join(fields)
        """The encoded arguments that are set, apart from `slots`."""


def _milliseconds(name: str, value: float | timedelta | None) -> int | None:
    if value is None:
        return None
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if not isinstance(seconds, int | float):
        raise TypeError(f"{name} must be seconds or a timedelta")
    if not 0.001 <= seconds <= _MAX_SECONDS:
        raise ValueError(f"invalid {name} {value!r}: expected 1 ms to 365 days")
    return round(seconds * 1000)


def encode(tasks: Mapping[str, Policy]) -> bytes:
    """Returns the field of TRegistration. Too many tasks are refused here, because their list might not fit into a frame."""
    if len(tasks) > _MAX_TASKS:
        message = f"the worker has {len(tasks)} tasks, and the limit is {_MAX_TASKS}: divide them among several workers"
        raise BrokerError(message, ErrorCode.INVALID)
    items = [_encode.string(_fields.TASK_TOPIC, name) + policy.fields + STOP for name, policy in tasks.items()]
    return _encode.sequence(_fields.REGISTRATION_TASKS, STRUCT, items)
