"""Requeues the tasks that Celery has ended but not settled, as when the result backend fails during a rejection.

There is no visibility timeout, so such a task would keep its slot and block its key until the worker stops.
"""

from typing import Any

from celery.worker import state

SWEEP_SECONDS = 5


class Unsettled:
    def __init__(self) -> None:
        self.requests: dict[str, Any] = {}
        """Celery's requests by delivery tag."""
        self._ended: set[str] = set()

    def sweep(self) -> None:
        """Leaves Celery the time between two sweeps to settle a task itself."""
        ended = {tag: each for tag, each in self.requests.copy().items() if each.time_start and each not in state.active_requests}
        for tag in self._ended & ended.keys():
            ended[tag].reject(requeue=True)
        self._ended = set(ended)
