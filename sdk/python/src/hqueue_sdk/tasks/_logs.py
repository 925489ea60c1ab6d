"""The logging that the flags `--log-level` and `--log-jobs` turn on."""

import logging
import time
from collections.abc import Callable

from .._errors import Busy, Reject
from .._job import current_job
from .._message import Message
from .._threads import logger

LEVELS = ("debug", "info", "warning", "error", "critical")

_FORMAT = "%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s"
_JOBS = "hqueue_sdk.jobs"


def configure(level: str | None, logs_jobs: bool = False) -> None:
    """Call this after the application is imported, so that it keeps its own handlers."""
    if (level is not None or logs_jobs) and not logger.hasHandlers():
        logging.basicConfig(format=_FORMAT, level=level and level.upper())
    if level is not None:
        logger.setLevel(level.upper())
    if logs_jobs:
        logging.getLogger(_JOBS).setLevel(logging.INFO)


def logging_jobs(queue: str, listener: Callable[[Message], None]) -> Callable[[Message], None]:
    """Returns a listener that logs a line after each run. It leaves out the arguments, which may be private."""
    jobs = logging.getLogger(_JOBS)

    def run(message: Message) -> None:
        started = time.monotonic()
        outcome = "succeeded"
        try:
            listener(message)
        except BaseException as error:
            outcome = _outcome_of(error)
            raise
        finally:
            if current_job().is_abandoned:
                outcome = "was given up"
            seconds = time.monotonic() - started
            text = "task %r %s after %.3f s: queue %s, partition %d, id %s, attempt %d (job %s)"
            jobs.info(text, message.topic, outcome, seconds, queue, message.partition, message.id, message.attempt, message.job_id)

    return run


def _outcome_of(error: BaseException) -> str:
    if isinstance(error, Busy):
        return "was deferred"
    return "was rejected" if isinstance(error, Reject) else f"failed with {type(error).__name__}"
