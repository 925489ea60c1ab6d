"""A task's policy, and the list of tasks that a worker sends when it attaches."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Literal

from . import _encode, _fields
from ._encode import BOOL, I32, I64, STOP, STRUCT

Missed = Literal["run", "skip"]

# The limits of the protocol.
_MAX_ATTEMPTS = 2**31 - 1
_MAX_SECONDS = 365 * 86400
_MAX_SLOTS = 10_000
MAX_TASKS = 10_000

_DEFAULT_ATTEMPTS = 16
"""The default of `max-attempts`. The SDK can lower that limit, but not raise it."""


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
        self.attempts = attempts and min(attempts, _MAX_ATTEMPTS)
        fields = {
            "attempts": _encode.number(_fields.TASK_ATTEMPTS, I32, self.attempts),
            "retry_min": _encode.number(_fields.TASK_RETRY_MIN_MS, I64, retry_min_ms),
            "retry_max": _encode.number(_fields.TASK_RETRY_MAX_MS, I64, retry_max_ms),
            "timeout": _encode.number(_fields.TASK_TIMEOUT_MS, I64, _milliseconds("timeout", timeout)),
            "expires": _encode.number(_fields.TASK_EXPIRES_MS, I64, _milliseconds("expires", expires)),
            "missed": _encode.number(_fields.TASK_SKIPS_MISSED, BOOL, True if missed == "skip" else None),
        }
        self.fields = {name: field for name, field in fields.items() if field}
        """The encoded field of each argument that is set, apart from `slots`."""


def _milliseconds(name: str, value: float | timedelta | None) -> int | None:
    if value is None:
        return None
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if not isinstance(seconds, int | float):
        raise TypeError(f"{name} must be seconds or a timedelta")
    if not 0.001 <= seconds <= _MAX_SECONDS:
        raise ValueError(f"invalid {name} {value!r}: expected 1 ms to 365 days")
    return round(seconds * 1000)


def encode(tasks: Mapping[str, Policy] | None) -> bytes:
    """Returns the field of TRegistration. A worker with too many tasks sends no list, and runs as it does on an older broker."""
    if tasks is None or len(tasks) > MAX_TASKS:
        return b""
    items = [b"".join((_encode.string(_fields.TASK_TOPIC, name), *policy.fields.values(), STOP)) for name, policy in tasks.items()]
    return _encode.sequence(_fields.REGISTRATION_TASKS, STRUCT, items)


def needing_the_broker(tasks: Mapping[str, Policy]) -> list[str]:
    """Returns the names of the arguments in use that the SDK cannot apply by itself."""
    names = {name for policy in tasks.values() for name in policy.fields}
    if all((policy.attempts or 0) <= _DEFAULT_ATTEMPTS for policy in tasks.values()):
        names.discard("attempts")
    if any(policy.slots for policy in tasks.values()):
        names.add("slots")
    return sorted(names)
