"""Requests in Thrift's binary protocol. The ids of the fields are in `_fields`.

Joining byte strings is faster than Thrift's encoder, and lets a producer encode each message once, on the caller's thread.
"""

import functools
import struct
from collections.abc import Iterable, Mapping, Sequence

from ._fields import MESSAGE_HEADERS, MESSAGE_ID_SEQUENCE_ID, MESSAGE_ID_TIMESTAMP, MESSAGE_TOPIC, MESSAGE_VALUE
from ._message import KEY_HEADER, Data, MessageId, key_hash, to_bytes, with_key

BOOL, I16, I32, I64, STRING, STRUCT, MAP, LIST = 2, 6, 8, 10, 11, 12, 13, 15
STOP = b"\0"
MAX_REQUEST_BYTES = 16 << 20
_CALL = b"\x80\x01\x00\x01"
_FORMATS = {BOOL: ">?", I16: ">h", I32: ">i", I64: ">q"}

length = struct.Struct(">i").pack
_field = struct.Struct(">bh").pack
_HEADERS_HEAD = _field(MAP, MESSAGE_HEADERS) + bytes([STRING, STRING])


def _number(kind: int, value: int) -> bytes:
    try:
        return struct.pack(_FORMATS[kind], value)
    except struct.error as error:
        raise ValueError(f"invalid number {value!r}: {error}") from None


def _sized(value: Data) -> bytes:
    data = to_bytes(value)
    return length(len(data)) + data


def field_head(kind: int, field: int) -> bytes:
    return _field(kind, field)


def number(field: int, kind: int, value: int | None) -> bytes:
    return b"" if value is None else _field(kind, field) + _number(kind, value)


def string(field: int, value: Data | None) -> bytes:
    return b"" if value is None else _field(STRING, field) + _sized(value)


def text(field: int, argument: str, value: str | None) -> bytes:
    """Like `string`, for a field that must be UTF-8, and that the broker would take as absent if it were empty."""
    if value is None:
        return b""
    if not isinstance(value, str):
        raise TypeError(f"{argument} must be str, not {type(value).__name__}")
    if not value:
        raise ValueError(f"{argument} is empty")
    return string(field, value.encode())


def nested(field: int, *fields: bytes) -> bytes:
    return b"".join((_field(STRUCT, field), *fields, STOP))


@functools.lru_cache(maxsize=1024)
def sequence_head(field: int, kind: int, count: int) -> bytes:
    return _field(LIST, field) + bytes([kind]) + length(count)


def sequence(field: int, kind: int, items: Sequence[bytes]) -> bytes:
    """A list of encoded items, in which each struct ends with its own STOP."""
    return b"".join((sequence_head(field, kind, len(items)), *items))


def topics(field: int, names: Data | Iterable[Data]) -> bytes:
    return sequence(field, STRING, [_sized(name) for name in ([names] if isinstance(names, str | bytes) else names)])


def partitions(field: int, numbers: Iterable[int]) -> bytes:
    return sequence(field, I16, [_number(I16, each) for each in numbers])


def options(field: int, values: Mapping[str, Data]) -> bytes:
    entries = (_sized(name) + _sized(value) for name, value in values.items())
    return b"".join((_field(MAP, field), bytes([STRING, STRING]), length(len(values)), *entries))


def message_id(field: int, value: MessageId | None) -> bytes:
    if value is None:
        return b""
    return nested(field, number(MESSAGE_ID_TIMESTAMP, I64, value.timestamp), number(MESSAGE_ID_SEQUENCE_ID, I16, value.sequence))


def call(method: str, *arguments: bytes, sequence_id: int = 0) -> bytes:
    return frame(call_head(method, sequence_id), *arguments)


def call_head(method: str, sequence_id: int = 0) -> bytes:
    return _CALL + _sized(method) + length(sequence_id)


def frame(*parts: bytes) -> bytes:
    size = sum(map(len, parts)) + len(STOP)
    if size > MAX_REQUEST_BYTES:
        raise ValueError(f"a request of {size} bytes exceeds the limit of {MAX_REQUEST_BYTES}")
    return b"".join((length(size), *parts, STOP))


# A TMessage is its head, the length of its value, the value, and its tail.


@functools.lru_cache(maxsize=1024)
def message_head(topic: Data) -> bytes:
    if not 1 <= len(to_bytes(topic)) <= 255:
        raise ValueError("a topic has 1 to 255 bytes")
    return string(MESSAGE_TOPIC, topic) + _field(STRING, MESSAGE_VALUE)


def message_tail(key: Data | None, headers: Mapping[str, Data] | None) -> tuple[bytes, int | None]:
    """Also returns the hash of the key, if there is one."""
    merged = with_key(headers, key)
    if not merged:
        return STOP, None
    parts = [_HEADERS_HEAD, length(len(merged))]
    for name, value in merged.items():
        parts += (_header_name(name), length(len(value)), value)
    parts.append(STOP)
    return b"".join(parts), key_hash(merged[KEY_HEADER]) if merged.get(KEY_HEADER) else None


@functools.lru_cache(maxsize=1024)
def _header_name(name: str) -> bytes:
    """Returns the name after its length."""
    if not isinstance(name, str):
        raise TypeError("the name of a header must be str")
    return _sized(name.encode())


@functools.lru_cache(maxsize=16384)
def key_tail(key: Data | None) -> tuple[bytes, int | None]:
    return message_tail(key, None)


def message(topic: Data, value: Data, headers: Mapping[str, Data] | None) -> bytes:
    return message_head(topic) + _sized(value) + (STOP if headers is None else message_tail(None, headers)[0])
