"""Thrift's binary protocol without a schema, so that the suite checks an SDK's frames with none of that SDK's code."""

import io
from typing import Any

from proxy import with_length

BOOL, I16, I32, I64, STRING, STRUCT, MAP, LIST = 2, 6, 8, 10, 11, 12, 13, 15
WIDTHS = {BOOL: 1, I16: 2, I32: 4, I64: 8}

Fields = dict[int, Any]
"""A decoded struct, by the ids of its fields."""


def decode(source: io.BytesIO, kind: int = STRUCT) -> Any:
    if kind in WIDTHS:
        return int.from_bytes(source.read(WIDTHS[kind]), "big", signed=True)
    if kind == STRING:
        return source.read(decode(source, I32))
    if kind == LIST:
        [item_kind] = source.read(1)
        return [decode(source, item_kind) for _ in range(decode(source, I32))]
    if kind == MAP:
        key_kind, value_kind = source.read(2)
        return {decode(source, key_kind): decode(source, value_kind) for _ in range(decode(source, I32))}
    fields = {}
    while field_kind := source.read(1)[0]:
        field = decode(source, I16)
        fields[field] = decode(source, field_kind)
    return fields


def _encode(kind: int, value: Any) -> bytes:
    if kind in WIDTHS:
        return value.to_bytes(WIDTHS[kind], "big", signed=True)
    if kind == STRING:
        return with_length(value.encode())
    if kind == LIST:
        item_kind, items = value
        return bytes([item_kind]) + _encode(I32, len(items)) + b"".join(_encode(item_kind, item) for item in items)
    return value


def record(*fields: tuple[int, int, Any]) -> bytes:
    """Encodes a struct from the id, type and value of each field, and leaves out None. A list is a pair of a type and the items."""
    parts = [bytes([kind]) + _encode(I16, field) + _encode(kind, value) for field, kind, value in fields if value is not None]
    return b"".join(parts) + b"\0"
