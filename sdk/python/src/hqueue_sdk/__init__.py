"""The Python SDK for HQueue. Start with `connect`. `hqueue_sdk.aio` has the same API for asyncio."""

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
