"""Messages, their ids, and positions in a partition."""

import functools
import json
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from types import MappingProxyType
from typing import Any, NamedTuple, Protocol

from . import _job_id

KEY_HEADER = "hq-key"
_MAX_SEQUENCE = 32767
_UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
_DURATION = r"(\d+(?:\.\d+)?)(ms|s|m|h|d)"

Data = str | bytes
"""Text is encoded as UTF-8."""


class MessageId(NamedTuple):
    """The position of a message in its partition. Ids compare in the order of their messages."""

    timestamp: int
    """Milliseconds since 1970 UTC."""
    sequence: int = 0

    def __str__(self) -> str:
        return f"{self.timestamp}:{self.sequence}"

    def successor(self) -> MessageId:
        """The next possible id. A scan that starts there continues after this message."""
        if self.sequence == _MAX_SEQUENCE:
            return MessageId(self.timestamp + 1)
        return MessageId(self.timestamp, self.sequence + 1)


Position = MessageId | datetime | str
"""An id, a time, or text: `earliest`, `latest`, `-10m`, `1700000000000:12`, epoch milliseconds or RFC 3339."""


@dataclass(frozen=True, slots=True)
class Receipt:
    """Where a message was stored. `dataclasses.asdict` gives a dict that JSON can hold."""

    partition: int
    id: MessageId | None
    """None for a delayed message, which gets its id when it is due."""
    duplicate: bool = False
    """An earlier put with the same idempotency key had stored it, or `if_pending="keep"` has found a pending put."""
    handle: str | None = None
    """Identifies a delayed message in `Queue.cancel` and `hqueue delayed`."""
    replaced: bool = False
    """A named put has replaced a pending one, which is never released."""
    job_id: str | None = None
    """The id for `Tasks.status` and `Queue.job_status`, or None for a job in a transaction. You can store it, log it or put it in a URL."""

    def __post_init__(self) -> None:
        if self.job_id is None:
            derived = self.handle if self.handle or self.id is None else _job_id.of_stored(self.partition, *self.id)
            object.__setattr__(self, "job_id", derived)


class Lag(NamedTuple):
    """How far a subscriber is behind."""

    messages: int
    """The matching messages that are not consumed yet."""
    seconds: float
    """The age of the oldest of them."""
    exact: bool
    """False if `messages` is an upper bound, or leaves out partitions that are offline."""


class _HasId(Protocol):
    @property
    def timestamp(self) -> int: ...
    @property
    def sequence(self) -> int: ...


class Message:
    """A stored message. Construct one yourself to test a listener.

    The value and the values of headers are `bytes`, so use `text` or `json`. The topic and the key are `str`.
    """

    value: bytes = b""
    partition: int = 0
    headers: Mapping[str, bytes] = MappingProxyType({})
    attempt: int = 1
    """Which delivery attempt this is, from 1. Always 1 in scans and pulls."""
    is_last_attempt: bool = False
    """Whether a failure or a timeout of this run ends the job for good. Only the message of a task says so."""
    may_have_run: bool = False
    """Whether it may have run before, as after a crash. It is always true in scans and pulls."""
    _topic: bytes = b""
    _id: _HasId = MessageId(0)
    _assigned_job_id: str | None = None

    def __init__(self, topic: Data, value: Data, *, key: Data | None = None, headers: Mapping[str, Data] | None = None) -> None:
        self._topic = to_bytes(topic)
        self.value = to_bytes(value)
        self.headers = with_key(headers, key)

    @property
    def id(self) -> MessageId:
        """The position of the message in its partition."""
        return MessageId(self._id.timestamp, self._id.sequence)

    @property
    def job_id(self) -> str:
        """The `job_id` of the message's receipt, also if it was delayed. A test can assign another."""
        if self._assigned_job_id is not None:
            return self._assigned_job_id
        stamp = self.headers.get(_job_id.STAMP_HEADER, b"")
        return _job_id.of_stamp(self.partition, stamp) or _job_id.of_stored(self.partition, *self.id)

    @job_id.setter
    def job_id(self, job_id: str) -> None:
        self._assigned_job_id = job_id

    @property
    def topic(self) -> str:
        """Bytes that are not UTF-8 are escaped as in file names, so the topic can be passed to a put unchanged."""
        return self._topic.decode(errors="surrogateescape")

    @property
    def key(self) -> str | None:
        """Decoded like the topic."""
        key = self.headers.get(KEY_HEADER)
        return None if key is None else key.decode(errors="surrogateescape")

    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """The value, parsed as JSON."""
        return json.loads(self.value)

    def __repr__(self) -> str:
        return f"<Message {self.partition} {self.id} topic={self.topic!r} key={self.key!r}, {len(self.value)} bytes>"


def to_bytes(data: Data) -> bytes:
    if type(data) is bytes:
        return data
    if isinstance(data, str):
        return data.encode(errors="surrogateescape")
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"expected bytes or str, not {type(data).__name__}")


def with_key(headers: Mapping[str, Data] | None, key: Data | None) -> dict[str, bytes]:
    merged = {name: to_bytes(value) for name, value in (headers or {}).items()}
    if key is not None and (encoded := to_bytes(key)):
        merged[KEY_HEADER] = encoded
    return merged


@functools.lru_cache(maxsize=16384)
def key_hash(key: bytes) -> int:
    """64-bit FNV-1a, by which brokers assign keys to partitions."""
    result = 0xCBF29CE484222325
    for byte in key:
        result = ((result ^ byte) * 0x100000001B3) & 0xFFFFFFFFFFFFFFFF
    return result


def epoch_ms(moment: datetime) -> int:
    if moment.tzinfo is None:
        raise ValueError(f"{moment} has no time zone")
    return round(moment.timestamp() * 1000)


def duration_ms(text: str) -> float:
    """Parses a duration such as `1m30s`."""
    return sum(float(number) * _UNITS_MS[unit] for number, unit in re.findall(_DURATION, text))


def position_text(position: Position) -> str:
    """A position for the broker to resolve."""
    return str(MessageId(epoch_ms(position)) if isinstance(position, datetime) else position)


def position_id(position: Position) -> MessageId:
    """A position resolved by this machine's clock, since scanners take only ids."""
    text, now = position_text(position), int(time.time() * 1000)
    if text == "earliest":
        return MessageId(0)
    if text in ("latest", "now"):
        return MessageId(now + 1)
    if re.fullmatch(f"-(?:{_DURATION})+", text):
        return MessageId(max(0, now - round(duration_ms(text))))
    # A shorter number is more likely to be seconds or a date than a time in 1970.
    if re.fullmatch(r"\d{1,18}:\d{1,5}|\d{13}", text):
        return MessageId(*map(int, text.split(":")))
    try:
        return MessageId(epoch_ms(datetime.fromisoformat(text)))
    except ValueError:
        expected = "earliest, latest, -10m, 1700000000000:12, epoch milliseconds or 2026-03-29T02:30:00Z"
        raise ValueError(f"invalid position {text!r}: expected {expected}") from None
