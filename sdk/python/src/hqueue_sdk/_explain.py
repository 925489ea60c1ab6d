"""What has happened to a message, for each subscriber."""

from dataclasses import dataclass, field
from datetime import UTC, datetime

from . import _decode, _encode, _fields
from ._brokers import Brokers
from ._message import MessageId, Receipt

_EXPLANATION = _decode.struct(_decode.Explanation)


@dataclass(frozen=True, kw_only=True)
class MessageStanding:
    """The delivery status of a message for one subscriber, from `Queue.explain`. A field that does not apply is None."""

    state: str
    """Such as `waiting`, `in_flight`, `delivered`, `filtered` or `dead_lettered`. Brokers may add values."""
    text: str = ""
    """A summary for people."""
    reason: str | None = None
    """Why it waits, such as `paused`, `no_endpoint` or `retrying`. Brokers may add values."""
    time: datetime | None = None
    """When its last call ended, or when the one in flight began."""
    endpoint: str | None = None
    """The endpoint of that call, or the one that it waits for."""
    attempts: int | None = None
    """Includes a call in flight."""
    last_error: str | None = None
    behind: MessageId | None = None
    """The oldest message that it waits for."""
    ahead: int | None = None
    """An upper bound on the matching messages ahead of it."""
    wait_seconds: float | None = None
    """The longest expected wait until the next attempt."""
    letter_id: MessageId | None = None
    """Its id in the dead-letter queue."""
    outcome: str | None = field(default=None, compare=False)
    """The `state` of its `JobStatus`."""
    outcome_reason: str | None = field(default=None, compare=False)
    """The `reason` of its `JobStatus`."""


class Explanation(dict[str, MessageStanding]):
    """The result of `Queue.explain`: each subscriber's name and its delivery status. The attributes describe the message itself."""

    state: str = ""
    """Such as `stored` or `expired`. For a handle also `delayed`, or `cancelled` if it was cancelled or replaced. Brokers may add values."""
    text: str = ""
    """A summary for people."""
    partition: int = 0
    id: MessageId | None = None
    """None for a delayed put that has not been released."""
    deliver_at: datetime | None = None
    """When a put in the state `delayed` is due."""
    outcome: str | None = None
    """The `state` that `Queue.job_status` reports without a subscriber."""
    outcome_reason: str | None = None
    """The `reason` of that status."""


async def explain(brokers: Brokers, queue: str, subject: int | str | Receipt, message_id: MessageId | None) -> Explanation:
    if isinstance(subject, Receipt) and message_id is None:
        message_id = subject.id
        subject = subject.handle if subject.id is None and subject.handle else subject.partition
    if isinstance(subject, str) and message_id is None:
        return await _by_handle(brokers, queue, subject)
    if isinstance(subject, int) and isinstance(message_id, MessageId):
        return await _by_id(brokers, queue, subject, message_id)
    raise TypeError("explain takes a receipt, a handle, or a partition number and a MessageId; a delayed message has no id until it is due")


async def _by_id(brokers: Brokers, queue: str, partition: int, message_id: MessageId) -> Explanation:
    read: _decode.Explanation = await brokers.call_with_retries(
        "explainMessage",
        _EXPLANATION,
        _encode.string(_fields.EXPLAIN_MESSAGE_ARGS_QUEUE_NAME, queue),
        _encode.number(_fields.EXPLAIN_MESSAGE_ARGS_PARTITION_ID, _encode.I16, partition),
        _encode.message_id(_fields.EXPLAIN_MESSAGE_ARGS_ID, message_id),
        _encode.string(_fields.EXPLAIN_MESSAGE_ARGS_SUBSCRIBER, ""),
    )
    return _explanation(read)


async def _by_handle(brokers: Brokers, queue: str, handle: str) -> Explanation:
    read: _decode.Explanation = await brokers.call_with_retries(
        "explainDelayed",
        _EXPLANATION,
        _encode.string(_fields.EXPLAIN_DELAYED_ARGS_QUEUE_NAME, queue),
        _encode.text(_fields.EXPLAIN_DELAYED_ARGS_HANDLE, "handle", handle),
        _encode.string(_fields.EXPLAIN_DELAYED_ARGS_SUBSCRIBER, ""),
    )
    return _explanation(read)


def _explanation(read: _decode.Explanation) -> Explanation:
    explanation = Explanation({each.subscriber: _public(each) for each in read.standings})
    explanation.state = read.state
    explanation.text = read.text
    explanation.partition = read.partition
    explanation.outcome = read.outcome
    explanation.outcome_reason = read.outcome_reason
    if read.id is not None:
        explanation.id = read.id.public()
    if read.deliver_at_ms is not None:
        explanation.deliver_at = datetime.fromtimestamp(read.deliver_at_ms / 1000, UTC)
    return explanation


def _public(read: _decode.Standing) -> MessageStanding:
    return MessageStanding(
        state=read.state,
        text=read.text,
        reason=read.reason,
        time=datetime.fromisoformat(read.time) if read.time else None,
        endpoint=read.endpoint,
        attempts=read.attempts,
        last_error=read.last_error,
        behind=None if read.behind is None else read.behind.public(),
        ahead=read.ahead,
        wait_seconds=None if read.wait_ms is None else read.wait_ms / 1000,
        letter_id=None if read.letter_id is None else read.letter_id.public(),
        outcome=read.outcome,
        outcome_reason=read.outcome_reason,
    )
