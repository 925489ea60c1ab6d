"""What is measured, and how the figures follow from the times."""

import statistics
from collections.abc import Callable
from dataclasses import dataclass

from client_pair import CONCURRENCY, Load, Times

Figures = dict[str, float]

# 100 jobs per second leave even the slowest system idle most of the time.
LOW_RATE_INTERVAL_US = 10_000
WORK_MS = 5


@dataclass(frozen=True)
class Case:
    name: str
    figures: Callable[[Times], Figures]
    seconds: float
    """How long a measurement should take, until its last job has finished."""
    callers: int = CONCURRENCY
    interval_us: int = 0
    work_ms: int = 0
    pauses_worker: bool = False

    def load(self, jobs: int) -> Load:
        return Load(jobs, self.callers, self.interval_us, self.work_ms, self.pauses_worker)


def rate_until(end_us: int, times: Times) -> float:
    return len(times.called) * 1e6 / (end_us - min(times.called))


def enqueue_rate(times: Times) -> Figures:
    return {"per_second": rate_until(times.last_acknowledged, times)}


def end_to_end_rate(times: Times) -> Figures:
    return {"per_second": rate_until(max(times.finished), times)}


def time_to_start(times: Times) -> Figures:
    waits_ms = [(started - called) / 1000 for called, started in zip(times.called, times.started, strict=True)]
    percentiles = statistics.quantiles(waits_ms, n=100, method="inclusive")
    return {"p50_ms": percentiles[49], "p99_ms": percentiles[98]}


# The seconds add up to about 7, so that five rounds of twelve systems fit into 10 minutes.
ENQUEUE_ALONE = Case("enqueue-1", enqueue_rate, seconds=0.8, callers=1, pauses_worker=True)
ENQUEUE_TOGETHER = Case(f"enqueue-{CONCURRENCY}", enqueue_rate, seconds=1.0, pauses_worker=True)
START_EMPTY = Case("start-empty", time_to_start, seconds=1.5, interval_us=LOW_RATE_INTERVAL_US)
START_WORKING = Case(f"start-{WORK_MS}ms", time_to_start, seconds=1.5, interval_us=LOW_RATE_INTERVAL_US, work_ms=WORK_MS)
END_TO_END_WORKING = Case(f"end-to-end-{WORK_MS}ms", end_to_end_rate, seconds=1.0, work_ms=WORK_MS)
END_TO_END_EMPTY = Case("end-to-end-empty", end_to_end_rate, seconds=1.3)
CASES = [ENQUEUE_ALONE, ENQUEUE_TOGETHER, START_EMPTY, START_WORKING, END_TO_END_WORKING, END_TO_END_EMPTY]
