"""The clients of `distance`, which use tasks with their defaults: at_distance.py COPIES.

Each line of the input names a step and its arguments in JSON. The result is one line of JSON.
"""

import itertools
import json
import logging
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import hqueue_sdk
from hqueue_sdk.tasks import Tasks

# Enough to cover the partitions of both brokers.
KEYS = 100
# Only the precision of the result depends on this.
POLL_SECONDS = 0.02


def bill(order: int) -> None:
    pass


class Application:
    """One copy of the application. It has a client of its own, as a process would."""

    def __init__(self) -> None:
        self.tasks = Tasks("jobs", client=hqueue_sdk.connect())
        self._bill = self.tasks.task(bill)

    def enqueue(self, order: int) -> str:
        job_id = self._bill.using(key=f"customer-{order % KEYS}").enqueue(order).job_id
        assert job_id is not None
        return job_id

    def check(self, job_ids: list[str], number: int) -> None:
        status = self.tasks.status(job_ids[number % len(job_ids)])
        if status.state != "succeeded":
            raise RuntimeError(f"a finished job has the status {status}")


def repeat(call: Callable[[int], object], seconds: float, interval: float, offset: float = 0) -> list[float]:
    """Starts a call after each interval, or at once if it is behind. Returns how long each one took."""
    began = time.monotonic()
    times = []
    for number in itertools.count():
        time.sleep(max(0, began + (number + offset) * interval - time.monotonic()))
        called = time.monotonic()
        if called >= began + seconds:
            break
        call(number)
        times.append(time.monotonic() - called)
    return times


def attach(copies: list[Application], seconds: float) -> int:
    """Starts a worker in each copy. Returns how many are active, once all are or the time is up."""
    deadline = time.monotonic() + seconds
    for copy in copies:
        threading.Thread(target=copy.tasks.run, daemon=True).start()
    while True:
        active = sum(copy.tasks.state.name == "ACTIVE" for copy in copies)
        if active == len(copies) or time.monotonic() > deadline:
            return active
        time.sleep(POLL_SECONDS)


def finish_jobs(copies: list[Application]) -> list[str]:
    """Returns the id of one finished job for each key."""
    job_ids = [copies[0].enqueue(order) for order in range(KEYS)]
    for job_id in job_ids:
        while copies[0].tasks.status(job_id).state != "succeeded":
            time.sleep(POLL_SECONDS)
    return job_ids


def enqueue(copies: list[Application], seconds: float, interval: float) -> list[float]:
    return repeat(copies[0].enqueue, seconds, interval)


def look_up(copies: list[Application], job_ids: list[str], seconds: float, interval: float) -> list[float]:
    """The copies are spread evenly over the interval, and over the jobs."""

    def poll(index: int) -> list[float]:
        first = index * len(job_ids) // len(copies)
        return repeat(partial(copies[index].check, job_ids[first:] + job_ids[:first]), seconds, interval, index / len(copies))

    with ThreadPoolExecutor(len(copies)) as threads:
        return list(itertools.chain.from_iterable(threads.map(poll, range(len(copies)))))


def main() -> None:
    logging.basicConfig(level=logging.WARNING)
    steps: dict[str, Callable[..., Any]] = {"attach": attach, "finish_jobs": finish_jobs, "enqueue": enqueue, "look_up": look_up}
    copies = [Application() for _ in range(int(sys.argv[1]))]
    print(json.dumps("ready"), flush=True)
    for line in sys.stdin:
        request = json.loads(line)
        print(json.dumps(steps[request.pop("step")](copies, **request)), flush=True)


if __name__ == "__main__":
    main()
