"""The Python SDK for HQueue. Start with `connect` for messages, or with `hqueue_sdk.tasks` for background jobs.

`hqueue_sdk.aio` has the same API for asyncio. `hqueue_sdk.django` and `hqueue_sdk.celery` connect those frameworks to HQueue, and
`hqueue_sdk.testing` starts a broker for a test. The SDK logs to the logger `hqueue_sdk`.

## Threads, forks and exit

Log handlers, `on_error` and delivery callbacks run on the SDK's threads, and may call the SDK. So may signal handlers and `atexit`
functions.

Clients and producers keep working in a forked child. Buffered messages and running subscribers stay with the parent.

If the process exits without closing its client, the SDK drains for 5 seconds and flushes for 10. `os._exit`, an unhandled SIGTERM and
`Pool.terminate` skip this step, so flush before them.
"""

from ._blocking import Client, Producer, Puller, Queue, Scanner, Subscriber, connect
from ._delivery import Delivery
from ._errors import (
    BrokerError,
    Busy,
    ClosedError,
    DamagedError,
    Error,
    ErrorCode,
    FailedAt,
    HungError,
    NetworkError,
    Reject,
    TimedOutError,
    UnsupportedError,
)
from ._explain import Explanation, MessageStanding
from ._health import State
from ._job import Job, current_job
from ._job_status import JobStatus
from ._message import Lag, Message, MessageId, Position, Receipt

__all__ = [
    "BrokerError",
    "Busy",
    "Client",
    "ClosedError",
    "DamagedError",
    "Delivery",
    "Error",
    "ErrorCode",
    "Explanation",
    "FailedAt",
    "HungError",
    "Job",
    "JobStatus",
    "Lag",
    "Message",
    "MessageId",
    "MessageStanding",
    "NetworkError",
    "Position",
    "Producer",
    "Puller",
    "Queue",
    "Receipt",
    "Reject",
    "Scanner",
    "State",
    "Subscriber",
    "TimedOutError",
    "UnsupportedError",
    "connect",
    "current_job",
]
