"""Background jobs as functions with JSON arguments. Start with `Tasks`. docs/job-rules.md has the rules that all SDKs share."""

from ._bulk import EnqueueManyError, FailedJob
from ._listener import current_message
from ._recording import Cancelled, Enqueued, Recording
from ._task import Enqueuer, PreparedJob, Task
from ._tasks import Tasks

__all__ = [
    "Cancelled",
    "EnqueueManyError",
    "Enqueued",
    "Enqueuer",
    "FailedJob",
    "PreparedJob",
    "Recording",
    "Task",
    "Tasks",
    "current_message",
]
