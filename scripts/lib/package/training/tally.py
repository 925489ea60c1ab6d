"""Checks that the work of the training was done."""

import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

# No wait takes more than a few seconds, but an instrumented broker on a busy machine can be many times slower.
PATIENCE_SECONDS = 120


class TrainingFailed(Exception):
    pass


class Tally:
    """The messages from 0 to `count` that have yet to arrive. Delivery is at least once, so repeats are allowed."""

    def __init__(self, count: int) -> None:
        self.count = count
        self._missing = set(range(count))
        self._complete = threading.Event()

    def add(self, number: int) -> None:
        self._missing.discard(number)
        if not self._missing:
            self._complete.set()

    def wait(self) -> None:
        if not self._complete.wait(PATIENCE_SECONDS):
            raise TrainingFailed(f"{len(self._missing)} of {self.count} messages have not arrived")


def wait_until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TrainingFailed(f"timed out while waiting for {what}")
        time.sleep(0.02)


def in_parallel(callers: int, call: Callable[[int], object], numbers: Iterable[int]) -> None:
    with ThreadPoolExecutor(callers) as pool:
        list(pool.map(call, numbers))
