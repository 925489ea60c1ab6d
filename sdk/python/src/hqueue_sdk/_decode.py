"""The replies and frames of idl/hqueue.thrift that the SDK reads, described for Thrift's accelerated decoder."""

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from thrift.protocol.TBinaryProtocol import TBinaryProtocol, TBinaryProtocolAccelerated
from thrift.transport.TTransport import TMemoryBuffer

from . import _encode, _fields
from ._errors import BrokerError, NetworkError, UnsupportedError
from ._message import Message, MessageId

Kind = tuple[int, Any]
"""A Thrift type and its arguments."""

VOID: Kind = (1, None)
BOOL: Kind = (_encode.BOOL, None)
DOUBLE: Kind = (4, None)
I16: Kind = (_encode.I16, None)
I32: Kind = (_encode.I32, None)
I64: Kind = (_encode.I64, None)
TEXT: Kind = (_encode.STRING, "UTF8")
BINARY: Kind = (_encode.STRING, "BINARY")
_EXCEPTION = 3
_UNKNOWN_METHOD = 1
# This constructor imports the C extension, which the I/O thread must not do: the application may hold the import lock.
_fast_decode = TBinaryProtocolAccelerated(TMemoryBuffer())._fast_decode


class Struct:
    """An absent field keeps the default of its class."""

    thrift_spec: ClassVar[tuple[Any, ...]] = ()

    def read(self, protocol: Any) -> None:
        """Called only if `thrift` was installed without its C extension."""
        protocol.readStruct(self, self.thrift_spec)


def _spec(**fields: tuple[int, Kind]) -> tuple[Any, ...]:
    by_id = {field: (field, kind, name, arguments, None) for name, (field, (kind, arguments)) in fields.items()}
    return tuple(map(by_id.get, range(max(by_id) + 1)))


def struct(cls: type[Struct]) -> Kind:
    return _encode.STRUCT, [cls, cls.thrift_spec]


def list_of(item: Kind) -> Kind:
    return _encode.LIST, (*item, False)


class Id(Struct):
    timestamp = 0
    sequence = 0
    thrift_spec = _spec(timestamp=(_fields.MESSAGE_ID_TIMESTAMP, I64), sequence=(_fields.MESSAGE_ID_SEQUENCE_ID, I16))

    def public(self) -> MessageId:
        return MessageId(self.timestamp, self.sequence)


class Received(Message, Struct):
    # The decoder then builds a message without running any Python code.
    __init__ = object.__init__
    may_have_run = True
    thrift_spec = _spec(
        _id=(_fields.MESSAGE_ID, struct(Id)),
        partition=(_fields.MESSAGE_PARTITION_ID, I16),
        _topic=(_fields.MESSAGE_TOPIC, BINARY),
        value=(_fields.MESSAGE_VALUE, BINARY),
        headers=(_fields.MESSAGE_HEADERS, (_encode.MAP, (*TEXT, *BINARY, False))),
    )


MESSAGES = list_of(struct(Received))


class Refusal(Struct):
    code = 0
    message = ""
    reason: int | None = None
    thrift_spec = _spec(
        code=(_fields.HQUEUE_ERROR_CODE, I32), message=(_fields.HQUEUE_ERROR_MESSAGE, TEXT), reason=(_fields.HQUEUE_ERROR_REASON, I32)
    )

    def public(self) -> BrokerError:
        return BrokerError(self.message, self.code, self.reason)


class Published(Struct):
    partition = 0
    ids: Sequence[Id] = ()
    duplicate = False
    handle: str | None = None
    partitions = 0
    forwarded = False
    replaced = False
    thrift_spec = _spec(
        partition=(_fields.PUBLISH_RESULT_PARTITION_ID, I16),
        ids=(_fields.PUBLISH_RESULT_IDS, list_of(struct(Id))),
        duplicate=(_fields.PUBLISH_RESULT_DUPLICATE, BOOL),
        handle=(_fields.PUBLISH_RESULT_HANDLE, TEXT),
        partitions=(_fields.PUBLISH_RESULT_PARTITIONS, I32),
        forwarded=(_fields.PUBLISH_RESULT_FORWARDED, BOOL),
        replaced=(_fields.PUBLISH_RESULT_REPLACED, BOOL),
    )


class Outcome(Struct):
    result: Published | None = None
    error = Refusal()
    thrift_spec = _spec(result=(_fields.PUBLISH_OUTCOME_RESULT, struct(Published)), error=(_fields.PUBLISH_OUTCOME_ERROR, struct(Refusal)))


class Attached(Struct):
    address = ""
    owners: Sequence[str] = ()
    heartbeat_ms = 1000
    queue_id: str | None = None
    warnings: Sequence[str] = ()
    connections: int | None = None
    thrift_spec = _spec(
        address=(_fields.ATTACHED_ADDRESS, TEXT),
        owners=(_fields.ATTACHED_OWNERS, list_of(TEXT)),
        heartbeat_ms=(_fields.ATTACHED_HEARTBEAT_MS, I32),
        queue_id=(_fields.ATTACHED_QUEUE_ID, TEXT),
        warnings=(_fields.ATTACHED_WARNINGS, list_of(TEXT)),
        connections=(_fields.ATTACHED_CONNECTIONS, I32),
    )


class Identified(Struct):
    cluster = ""
    created_ms: int | None = None
    thrift_spec = _spec(cluster=(_fields.IDENTITY_CLUSTER_ID, TEXT), created_ms=(_fields.IDENTITY_QUEUE_CREATED_MS, I64))


class Subscription(Struct):
    name = ""
    lag_messages = 0
    lag_exact = False
    lag_partial = False
    lag_seconds = 0.0
    options: Mapping[str, str] | None = None
    thrift_spec = _spec(
        name=(_fields.SUBSCRIPTION_STATUS_NAME, TEXT),
        lag_messages=(_fields.SUBSCRIPTION_STATUS_LAG_MESSAGES, I64),
        lag_exact=(_fields.SUBSCRIPTION_STATUS_LAG_EXACT, BOOL),
        lag_partial=(_fields.SUBSCRIPTION_STATUS_LAG_PARTIAL, BOOL),
        lag_seconds=(_fields.SUBSCRIPTION_STATUS_LAG_SECONDS, DOUBLE),
        options=(_fields.SUBSCRIPTION_STATUS_OPTIONS, (_encode.MAP, (*TEXT, *TEXT, False))),
    )


class PartitionStatus(Struct):
    state = ""
    messages = 0
    thrift_spec = _spec(state=(_fields.PARTITION_STATUS_STATE, TEXT), messages=(_fields.PARTITION_STATUS_MESSAGES, I64))


class QueueStatus(Struct):
    partitions: Sequence[PartitionStatus] = ()
    subscriptions: Sequence[Subscription] = ()
    delayed = 0
    thrift_spec = _spec(
        partitions=(_fields.QUEUE_STATUS_PARTITIONS, list_of(struct(PartitionStatus))),
        subscriptions=(_fields.QUEUE_STATUS_SUBSCRIPTIONS, list_of(struct(Subscription))),
        delayed=(_fields.QUEUE_STATUS_DELAYED_MESSAGES, I64),
    )


class Standing(Struct):
    subscriber = ""
    state = ""
    reason: str | None = None
    text = ""
    time: str | None = None
    endpoint: str | None = None
    attempts: int | None = None
    last_error: str | None = None
    behind: Id | None = None
    ahead: int | None = None
    wait_ms: int | None = None
    letter_id: Id | None = None
    outcome: str | None = None
    outcome_reason: str | None = None
    thrift_spec = _spec(
        subscriber=(_fields.MESSAGE_STANDING_SUBSCRIBER, TEXT),
        state=(_fields.MESSAGE_STANDING_STATE, TEXT),
        reason=(_fields.MESSAGE_STANDING_REASON, TEXT),
        text=(_fields.MESSAGE_STANDING_TEXT, TEXT),
        time=(_fields.MESSAGE_STANDING_TIME, TEXT),
        endpoint=(_fields.MESSAGE_STANDING_ENDPOINT, TEXT),
        attempts=(_fields.MESSAGE_STANDING_ATTEMPTS, I32),
        last_error=(_fields.MESSAGE_STANDING_LAST_ERROR, TEXT),
        behind=(_fields.MESSAGE_STANDING_BEHIND, struct(Id)),
        ahead=(_fields.MESSAGE_STANDING_AHEAD, I64),
        wait_ms=(_fields.MESSAGE_STANDING_WAIT_MS, I64),
        letter_id=(_fields.MESSAGE_STANDING_LETTER_ID, struct(Id)),
        outcome=(_fields.MESSAGE_STANDING_OUTCOME, TEXT),
        outcome_reason=(_fields.MESSAGE_STANDING_OUTCOME_REASON, TEXT),
    )


class Explanation(Struct):
    partition = 0
    id: Id | None = None
    state = ""
    text = ""
    standings: Sequence[Standing] = ()
    deliver_at_ms: int | None = None
    outcome: str | None = None
    outcome_reason: str | None = None
    thrift_spec = _spec(
        partition=(_fields.EXPLANATION_PARTITION, I16),
        id=(_fields.EXPLANATION_ID, struct(Id)),
        state=(_fields.EXPLANATION_STATE, TEXT),
        text=(_fields.EXPLANATION_TEXT, TEXT),
        standings=(_fields.EXPLANATION_SUBSCRIPTIONS, list_of(struct(Standing))),
        deliver_at_ms=(_fields.EXPLANATION_DELIVER_AT_MS, I64),
        outcome=(_fields.EXPLANATION_OUTCOME, TEXT),
        outcome_reason=(_fields.EXPLANATION_OUTCOME_REASON, TEXT),
    )


class JobStatus(Struct):
    job_id = ""
    state = ""
    reason: str | None = None
    attempts = 0
    error: str | None = None
    worker: str | None = None
    started_at_ms: int | None = None
    finished_at_ms: int | None = None
    due_at_ms: int | None = None
    subscriber: str | None = None
    thrift_spec = _spec(
        job_id=(_fields.JOB_STATUS_JOB_ID, TEXT),
        state=(_fields.JOB_STATUS_STATE, TEXT),
        reason=(_fields.JOB_STATUS_REASON, TEXT),
        attempts=(_fields.JOB_STATUS_ATTEMPTS, I32),
        error=(_fields.JOB_STATUS_ERROR, TEXT),
        worker=(_fields.JOB_STATUS_WORKER, TEXT),
        started_at_ms=(_fields.JOB_STATUS_STARTED_AT_MS, I64),
        finished_at_ms=(_fields.JOB_STATUS_FINISHED_AT_MS, I64),
        due_at_ms=(_fields.JOB_STATUS_DUE_AT_MS, I64),
        subscriber=(_fields.JOB_STATUS_SUBSCRIBER, TEXT),
    )


class JobChange(Struct):
    applied = False
    thrift_spec = _spec(applied=(_fields.JOB_CHANGE_APPLIED, BOOL))


class JobCounts(Struct):
    scheduled: int | None = None
    queued = 0
    running = 0
    retrying = 0
    dead = 0
    is_paused = False
    thrift_spec = _spec(
        scheduled=(_fields.JOB_COUNTS_SCHEDULED, I64),
        queued=(_fields.JOB_COUNTS_QUEUED, I64),
        running=(_fields.JOB_COUNTS_RUNNING, I64),
        retrying=(_fields.JOB_COUNTS_RETRYING, I64),
        dead=(_fields.JOB_COUNTS_DEAD, I64),
        is_paused=(_fields.JOB_COUNTS_IS_PAUSED, BOOL),
    )


class ListedJob(Struct):
    status = JobStatus()
    task = b""
    key: bytes | None = None
    arguments: bytes | None = None
    queued_at_ms: int | None = None
    thrift_spec = _spec(
        status=(_fields.LISTED_JOB_STATUS, struct(JobStatus)),
        task=(_fields.LISTED_JOB_TASK, BINARY),
        key=(_fields.LISTED_JOB_KEY, BINARY),
        arguments=(_fields.LISTED_JOB_ARGUMENTS, BINARY),
        queued_at_ms=(_fields.LISTED_JOB_QUEUED_AT_MS, I64),
    )


class JobPage(Struct):
    jobs: Sequence[ListedJob] = ()
    cursor: str | None = None
    warnings: Sequence[str] = ()
    thrift_spec = _spec(
        jobs=(_fields.JOB_PAGE_JOBS, list_of(struct(ListedJob))),
        cursor=(_fields.JOB_PAGE_CURSOR, TEXT),
        warnings=(_fields.JOB_PAGE_WARNINGS, list_of(TEXT)),
    )


class DelayedPut(Struct):
    handle = ""
    deliver_at_ms = 0
    topic = b""
    name: str | None = None
    key = b""
    thrift_spec = _spec(
        handle=(_fields.DELAYED_PUT_HANDLE, TEXT),
        deliver_at_ms=(_fields.DELAYED_PUT_DELIVER_AT_MS, I64),
        topic=(_fields.DELAYED_PUT_TOPIC, BINARY),
        name=(_fields.DELAYED_PUT_NAME, TEXT),
        key=(_fields.DELAYED_PUT_KEY, BINARY),
    )


class _PushedMessage(Received):
    # Most pushes are first runs, and then no message needs a write.
    may_have_run = False


class Pushed(Struct):
    id = 0
    partition = 0
    attempt = 1
    ordering = "partition"
    messages: Sequence[Message] = ()
    is_last_attempt = False
    epoch = 0
    may_have_run: bool | None = None
    thrift_spec = _spec(
        id=(_fields.PUSH_PUSH_ID, I64),
        partition=(_fields.PUSH_PARTITION_ID, I16),
        attempt=(_fields.PUSH_ATTEMPT, I32),
        ordering=(_fields.PUSH_ORDERING, TEXT),
        messages=(_fields.PUSH_MESSAGES, list_of(struct(_PushedMessage))),
        is_last_attempt=(_fields.PUSH_LAST_ATTEMPT, BOOL),
        epoch=(_fields.PUSH_EPOCH, I64),
        may_have_run=(_fields.PUSH_MAY_HAVE_RUN, BOOL),
    )


class SkippedJob(Struct):
    message: Received | None = None
    attempt = 1
    reason = ""
    trace = ""
    thrift_spec = _spec(
        message=(_fields.SKIPPED_JOB_MESSAGE, struct(Received)),
        attempt=(_fields.SKIPPED_JOB_ATTEMPT, I32),
        reason=(_fields.SKIPPED_JOB_REASON, TEXT),
        trace=(_fields.SKIPPED_JOB_TRACE, TEXT),
    )


class BrokerFrame(Struct):
    pushes: Sequence[Pushed] = ()
    cancelled: Sequence[int] = ()
    moved: Sequence[int] = ()
    skipped: Sequence[SkippedJob] = ()
    owners: Sequence[str] | None = None
    error: Refusal | None = None
    connections: int | None = None
    thrift_spec = _spec(
        pushes=(_fields.BROKER_FRAME_PUSHES, list_of(struct(Pushed))),
        cancelled=(_fields.BROKER_FRAME_CANCELLED, list_of(I64)),
        owners=(_fields.BROKER_FRAME_OWNERS, list_of(TEXT)),
        error=(_fields.BROKER_FRAME_ERROR, struct(Refusal)),
        connections=(_fields.BROKER_FRAME_CONNECTIONS, I32),
        moved=(_fields.BROKER_FRAME_MOVED, list_of(I64)),
        skipped=(_fields.BROKER_FRAME_SKIPPED, list_of(struct(SkippedJob))),
    )


class Fetched(Struct):
    messages: Sequence[Message] = ()
    next = Id()
    committed = Id()
    damaged = 0
    thrift_spec = _spec(
        messages=(_fields.FETCHED_MESSAGES, MESSAGES),
        next=(_fields.FETCHED_NEXT_ID, struct(Id)),
        committed=(_fields.FETCHED_COMMITTED_ID, struct(Id)),
        damaged=(_fields.FETCHED_DAMAGED, I64),
    )


class ScanReport(Struct):
    expired = 0
    damaged = 0
    thrift_spec = _spec(expired=(_fields.SCAN_REPORT_EXPIRED, I64), damaged=(_fields.SCAN_REPORT_DAMAGED, I64))


class _ApplicationException(Struct):
    message = ""
    kind = 0
    thrift_spec = _spec(message=(1, TEXT), kind=(2, I32))


class _Reply(Struct):
    result: Any = None
    """Field 0, whose type depends on the method."""
    error: Refusal | None = None
    thrift_spec = _spec(error=(1, struct(Refusal)))


def _read[S: Struct](data: bytes, offset: int, target: S, spec: tuple[Any, ...]) -> S:
    transport = TMemoryBuffer(data, offset)
    protocol = TBinaryProtocol(transport)
    try:
        if _fast_decode is None:
            protocol.readStruct(target, spec)
        else:
            _fast_decode(target, protocol, [type(target), spec])
    except Exception as error:
        raise NetworkError(f"the broker sent an invalid frame: {error!r}", maybe_stored=True) from error
    return target


def broker_frame(data: bytes) -> BrokerFrame:
    return _read(data, 0, BrokerFrame(), BrokerFrame.thrift_spec)


def sequence_id(data: bytes) -> int:
    start = 8 + int.from_bytes(data[4:8], "big")
    return int.from_bytes(data[start : start + 4], "big")


def reply(data: bytes, method: str, returns: Kind) -> Any:
    """Returns the result of a call, or raises its error."""
    header = 12 + int.from_bytes(data[4:8], "big")
    if data[:2] != b"\x80\x01" or len(data) <= header:
        raise NetworkError("the reply is not from an HQueue broker", maybe_stored=True)
    if data[3] == _EXCEPTION:
        exception = _read(data, header, _ApplicationException(), _ApplicationException.thrift_spec)
        if exception.kind == _UNKNOWN_METHOD:
            raise UnsupportedError(f"the broker is too old for this SDK: it has no method {method}. Upgrade the broker")
        raise BrokerError(exception.message)
    answer = _read(data, header, _Reply(), ((0, returns[0], "result", returns[1], None), _Reply.thrift_spec[1]))
    if answer.error is not None:
        raise answer.error.public()
    if answer.result is None and returns is not VOID:
        raise NetworkError(f"the reply to {method} has no result", maybe_stored=True)
    return answer.result
