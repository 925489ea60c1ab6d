"""Makes a running task wait while the broker is full. Celery fails a task for good if it cannot send its retry or the rest of its chain.

Consuming frees no space, so the tasks that wait here cannot keep the broker full.
"""

import time

from celery._state import get_current_worker_task

from .._errors import Error, ErrorCode, has_code
from .._runtime import backoffs
from .._threads import logger
from ..tasks._request import Request
from ..tasks._sender import Sender


def put(sender: Sender, job: Request) -> None:
    try:
        sender.put(job)
    except Error as error:
        task = get_current_worker_task()
        if task is None or task.request.is_eager or not has_code(error, ErrorCode.NO_SPACE):
            raise
        logger.warning("task %s[%s] is waiting for space in queue %r: %s", task.name, task.request.id, sender.name, error)
        _put_when_possible(sender, job)


def _put_when_possible(sender: Sender, job: Request) -> None:
    """Also outlasts an outage, because the broker may be stopped to get a larger disk."""
    for pause in backoffs():
        time.sleep(pause)
        try:
            sender.put(job)
            return
        except Error as error:
            if error.maybe_stored or not error.retryable:
                raise
