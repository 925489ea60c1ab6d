"""Counts what went wrong in a list of runs. A job's key is its number modulo the number of keys."""

from collections import defaultdict
from dataclasses import dataclass


@dataclass(frozen=True)
class Run:
    """The times are seconds of the monotonic clock."""

    number: int
    started: float
    ended: float
    """An unfinished run ends when its worker is killed, and otherwise at infinity."""
    has_finished: bool


@dataclass
class Counts:
    repeated: int = 0
    """Runs that started after their job had finished."""
    backwards: int = 0
    """Runs that started after a newer job of their key had started."""
    overlapping: int = 0
    """Runs that started during another run of their key or, without ordering, of their job."""
    lost: int = 0
    """Jobs that never finished."""


def count(jobs: range, runs: list[Run], ordered_keys: int | None) -> Counts:
    """`runs` are in the order of their starts."""
    finished = {run.number for run in runs if run.has_finished}
    counts = Counts(lost=len(set(jobs) - finished))
    lanes: dict[int, list[Run]] = defaultdict(list)
    for run in runs:
        earlier = lanes[run.number % ordered_keys if ordered_keys else run.number]
        finished_earlier = {other.number for other in earlier if other.has_finished and other.ended <= run.started}
        counts.repeated += run.number in finished_earlier
        counts.backwards += any(other.number > run.number for other in earlier)
        counts.overlapping += any(other.ended > run.started for other in earlier)
        earlier.append(run)
    return counts


def longest_pause(runs: list[Run], keys: int) -> float:
    """The longest time from the start of a key's job to the start of a newer one. `runs` are in the order of their starts."""
    newest: dict[int, Run] = {}
    longest = 0.0
    for run in runs:
        key = run.number % keys
        previous = newest.setdefault(key, run)
        if run.number > previous.number:
            longest = max(longest, run.started - previous.started)
            newest[key] = run
    return longest
