"""What is measured, and how the figures follow from the times."""

import math
import statistics
from collections.abc import Callable
from dataclasses import dataclass

from client_pair import Times
from programs import BULK_BATCH, BULK_CALLERS, CONCURRENCY, Load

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
    max_batch: int = 0

    def load(self, jobs: int) -> Load:
        # Every caller gets the same number of bulk calls, even in the small load of a slow system.
        batch = 0
        if self.max_batch:
            calls_each = math.ceil(jobs / (self.callers * self.max_batch))
            batch = math.ceil(jobs / (self.callers * calls_each))
        return Load(jobs, self.callers, self.interval_us, self.work_ms, batch)


def rate_until(end_us: int, times: Times) -> float:
    return len(times.finished) * 1e6 / (end_us - min(times.called))


def enqueue_rate(times: Times) -> Figures:
    return {"per_second": rate_until(times.last_acknowledged, times)}


def end_to_end_rate(times: Times) -> Figures:
    return {"per_second": rate_until(max(times.finished), times)}


def time_to_start(times: Times) -> Figures:
    waits_ms = [(started - called) / 1000 for called, started in zip(times.called, times.started, strict=True)]
    percentiles = statistics.quantiles(waits_ms, n=100, method="inclusive")
    return {"p50_ms": percentiles[49], "p99_ms": percentiles[98]}


# The seconds add up to about 7, so that five rounds of all systems take about 10 minutes.
ENQUEUE_ALONE = Case("enqueue-1", enqueue_rate, seconds=0.6, callers=1, pauses_worker=True)
ENQUEUE_TOGETHER = Case(f"enqueue-{CONCURRENCY}", enqueue_rate, seconds=0.9, pauses_worker=True)
START_EMPTY = Case("start-empty", time_to_start, seconds=1.5, interval_us=LOW_RATE_INTERVAL_US)
END_TO_END_WORKING = Case(f"end-to-end-{WORK_MS}ms", end_to_end_rate, seconds=0.8, work_ms=WORK_MS)
END_TO_END_EMPTY = Case("end-to-end-empty", end_to_end_rate, seconds=1.3)
ENQUEUE_BULK = Case("enqueue-bulk", enqueue_rate, seconds=1.5, callers=BULK_CALLERS, pauses_worker=True, max_batch=BULK_BATCH)
# All rounds of a stage come before the next stage. Bulk loads leave many dead rows in PostgreSQL, which could slow the peers' other cases.
STAGES = [[ENQUEUE_ALONE, ENQUEUE_TOGETHER, START_EMPTY, END_TO_END_WORKING, END_TO_END_EMPTY], [ENQUEUE_BULK]]
