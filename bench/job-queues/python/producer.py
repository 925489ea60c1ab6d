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


@dataclass(frozen=True)
class Load:
    first: int
    jobs: int
    callers: int
    interval_us: int
    work_ms: int


def now_us() -> int:
    return time.monotonic_ns() // 1000


def serve_loads(version: str, enqueue: Enqueue) -> None:
    print(json.dumps({"version": version}), flush=True)
    with ThreadPoolExecutor(CONCURRENCY) as threads:
        for line in sys.stdin:
            load = Load(**json.loads(line))
            print(json.dumps(run(load, enqueue, threads)), flush=True)


def run(load: Load, enqueue: Enqueue, threads: ThreadPoolExecutor) -> dict[str, object]:
    called_us = [0] * load.jobs
    indexes = itertools.count()
    began_us = now_us()

    def call_in_turn() -> None:
        while (index := next(indexes)) < load.jobs:
            early_us = began_us + index * load.interval_us - now_us()
            if early_us > 0:
                time.sleep(early_us / 1e6)
            called_us[index] = now_us()
            enqueue(load.first + index, load.work_ms)

    callers = [threads.submit(call_in_turn) for _ in range(load.callers)]
    for caller in callers:
        caller.result()
    return {"called_us": called_us, "acknowledged_us": now_us()}
