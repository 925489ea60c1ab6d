"""The Python SDK for HQueue. Start with `connect`. `hqueue_sdk.aio` has the same API for asyncio."""

from ._blocking import Client, Producer, Puller, Queue, Scanner, Subscriber, connect
from ._delivery import Delivery
from ._errors import BrokerError, Busy, ClosedError, DamagedError, Error, ErrorCode, FailedAt, NetworkError, Reject, UnsupportedError
from ._message import Message, MessageId, Position, Receipt

__all__ = [
    "BrokerError",
    "Busy",
    "Client",
    "ClosedError",
    "DamagedError",
    "Delivery",
    "Error",
    "ErrorCode",
    "FailedAt",
    "Message",
    "MessageId",
    "NetworkError",
    "Position",
    "Producer",
    "Puller",
    "Queue",
    "Receipt",
    "Reject",
    "Scanner",
    "Subscriber",
    "UnsupportedError",
    "connect",
]
