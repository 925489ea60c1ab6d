"""Tells a timeout from an operator's cancel. The broker sends the same for both, so only a job's running time shows which it was."""

import re

from ._registration import Registration

_DEFAULT_SECONDS = 3600
"""The broker's default for `max-run-time`."""
_LATE_START_SECONDS = 0.5
"""The broker counts from the push, which may have waited for a slot."""
_UNIT_SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
_DURATION = re.compile(r"([0-9]+)(ms|s|m|h|d)")


def is_reached(registration: Registration, task: str, seconds: float) -> bool:
    """Returns whether a job that has run for this long has used up its task's timeout, or else the `max-run-time` in the code."""
    policy = (registration.tasks or {}).get(task)
    limit = policy.timeout_ms / 1000 if policy and policy.timeout_ms else _max_run_time(registration)
    return seconds + _LATE_START_SECONDS >= limit


def _max_run_time(registration: Registration) -> float:
    found = _DURATION.fullmatch(registration._options.get("max-run-time", ""))
    return int(found[1]) * _UNIT_SECONDS[found[2]] if found else _DEFAULT_SECONDS
