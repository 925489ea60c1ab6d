"""The text that identifies a job within its queue, as sdk/protocol.md specifies it."""

import re

STAMP_HEADER = "hq-delayed"
_STAMP = re.compile(rb"(?P<handle>[0-9a-f]{12}(?P<partition>[0-9a-f]{4})[0-9a-f]{16})(?:\.0*(?P<index>[0-9]{1,10}))?")
_MAX_INDEX = 2**32 - 1


def of_stored(partition: int, timestamp: int, sequence: int) -> str:
    return f"{partition}-{timestamp}-{sequence}"


def of_stamp(partition: int, stamp: bytes) -> str | None:
    """Returns None unless the header is that of a delayed put to this partition."""
    match = _STAMP.fullmatch(stamp.lower())
    if match is None or int(match["partition"], 16) != partition:
        return None
    handle = match["handle"].decode()
    index = int(match["index"] or 0)
    if index > _MAX_INDEX:
        return None
    return f"{handle}.{index}" if index else handle
