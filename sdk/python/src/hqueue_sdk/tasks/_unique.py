"""Gives a unique job the hash by which a broker finds equal ones. sdk/protocol.md defines it."""

import hashlib

from .._encode import length
from .._message import KEY_HEADER, to_bytes
from ._arguments import UNIQUE_HEADER, sorted_value
from ._request import NO_KEY, TRACING_HEADER, Request

_KEY_PREFIX = b"hq-unique-"
_NO_KEY = NO_KEY.encode()
_IGNORED_HEADERS = frozenset((KEY_HEADER, UNIQUE_HEADER, "hq-delayed", "hq-outbox", "django-task-id"))
"""The key is a part of its own, and the others hold ids."""


def marked(request: Request) -> Request:
    """Returns a unique job as it is sent: with its hash in a header, and in its key if the application has given none."""
    key = to_bytes(request.key) if request.key else b""
    if key.startswith(_NO_KEY):
        key = b""
    headers = request.headers or {}
    parts = [to_bytes(request.task), key, sorted_value(request.value)]
    for name in sorted(headers):
        if name not in _IGNORED_HEADERS and not TRACING_HEADER.fullmatch(name):
            parts += (name.encode(), to_bytes(headers[name]))
    hashed = hashlib.sha256(b"".join([length(len(part)) + part for part in parts])).hexdigest()[:32].encode()
    sent = request.with_value(request.value, {**headers, UNIQUE_HEADER: hashed})
    sent.key = key or _KEY_PREFIX + hashed
    return sent
