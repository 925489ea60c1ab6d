"""Enqueues the loads that the driver asks for."""

import itertools
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from settings import CONCURRENCY

Enqueue = Callable[[int, int], object]
"""Takes a job's number and its milliseconds of work, and returns when the server has acknowledged the job."""
EnqueueMany = Callable[[range, int], object]
"""The same for several numbers."""


@dataclass(frozen=True)
class Load:
    first: int
    jobs: int
    callers: int
    interval_us: int
    work_ms: int
    batch: int


def now_us() -> int:
    return time.monotonic_ns() // 1000


def serve_loads(version: str, enqueue: Enqueue, enqueue_many: EnqueueMany) -> None:
    print(json.dumps({"version": version}), flush=True)
    with ThreadPoolExecutor(CONCURRENCY) as threads:
        for line in sys.stdin:
            load = Load(**json.loads(line))
            print(json.dumps(run(load, enqueue, enqueue_many, threads)), flush=True)


def run(load: Load, enqueue: Enqueue, enqueue_many: EnqueueMany, threads: ThreadPoolExecutor) -> dict[str, object]:
    end = load.first + load.jobs
    firsts = range(load.first, end, load.batch or 1)
    called_us = [0] * len(firsts)
    indexes = itertools.count()
    began_us = now_us()

    def call_in_turn() -> None:
        while (index := next(indexes)) < len(firsts):
            early_us = began_us + index * load.interval_us - now_us()
            if early_us > 0:
                time.sleep(early_us / 1e6)
            called_us[index] = now_us()
            first = firsts[index]
            if load.batch:
                enqueue_many(range(first, min(first + load.batch, end)), load.work_ms)
            else:
                enqueue(first, load.work_ms)

    callers = [threads.submit(call_in_turn) for _ in range(load.callers)]
    for caller in callers:
        caller.result()
    return {"called_us": called_us, "acknowledged_us": now_us()}
