"""The tasks that Celery has received but not settled, with their outcomes.

Those that have ended are requeued, as when the result backend fails during a rejection.
There is no visibility timeout, so such a task would keep its slot and block its key until the worker stops.
"""

import functools
from typing import Any

from celery.worker import state

from .._job import Job
from .._push import AcknowledgedFailure
from . import _outcomes

SWEEP_SECONDS = 5


class Unsettled:
    def __init__(self) -> None:
        self._requests: dict[str, Any] = {}
        """Celery's requests by delivery tag."""
        self.jobs: dict[str, Job] = {}
        self.keyed: set[str] = set()
        self.failures: dict[str, AcknowledgedFailure] = {}
        self.successes: set[str] = set()
        self._ended: set[str] = set()

    def add(self, tag: str, request: Any) -> None:
        self._requests[tag] = request
        if request.task.acks_late or tag in self.keyed:
            _outcomes.watch(request, functools.partial(self._note_success, tag), functools.partial(self._note_failure, tag))

    def remove(self, tag: str) -> None:
        self._requests.pop(tag, None)
        self.jobs.pop(tag, None)
        self.keyed.discard(tag)
        self.failures.pop(tag, None)
        self.successes.discard(tag)

    def _note_success(self, tag: str) -> None:
        if tag in self._requests:
            self.successes.add(tag)

    def _note_failure(self, tag: str, failure: AcknowledgedFailure) -> None:
        if tag in self._requests:
            self.failures[tag] = failure

    def sweep(self) -> None:
        """Leaves Celery the time between two sweeps to settle a task itself."""
        ended = {tag: each for tag, each in self._requests.copy().items() if each.time_start and each not in state.active_requests}
        for tag in self._ended & ended.keys():
            ended[tag].reject(requeue=True)
        self._ended = set(ended)
