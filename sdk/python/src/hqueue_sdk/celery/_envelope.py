"""Converts between kombu's messages and HQueue's. The value is the envelope that kombu also stores in Redis:

    {"body": BASE64, "content-type": ..., "content-encoding": ..., "headers": {"task": ..., "eta": ...}, "properties": {...}}
"""

import base64
import contextlib
from datetime import datetime, timezone
from typing import Any

from celery.utils.time import maybe_iso8601
from kombu import serialization
from kombu.exceptions import KombuError
from kombu.utils import json

from .._errors import Reject
from .._message import KEY_HEADER, Message
from ..tasks._request import Request

Envelope = dict[str, Any]

UNNAMED = "celery.message"
"""The topic of a message that names no task."""


def encode(envelope: Envelope) -> bytes:
    text: str = json.dumps(envelope)
    return text.encode()


def decode(message: Message, channel: Any, tag: str = "") -> Any:
    """Returns a kombu message. It gets a new tag, so that a late acknowledgement cannot settle another delivery."""
    try:
        envelope = json.loads(message.value)
        envelope["properties"]["delivery_tag"] = tag
        envelope["properties"]["delivery_info"]["redelivered"] = message.attempt > 1
        return channel.Message(envelope, channel=channel)
    except Exception as error:
        raise Reject(f"not a Celery message ({type(error).__name__})") from error


def job(envelope: Envelope) -> Request:
    """The task's id is not the idempotency key, because its retries have the same one."""
    headers = envelope["headers"]
    # Version 1 of Celery's protocol has these fields in the body.
    fields = headers if "task" in headers else _body_fields(envelope, "application/json")
    key = headers.get(KEY_HEADER)
    if not isinstance(key, str | bytes | None):
        key = str(key)
    return Request(task=str(fields.get("task") or UNNAMED), value=encode(envelope), key=key, deliver_at=_due(fields.get("eta")))


def own_command(envelope: Envelope) -> object:
    """Returns the name of a command. Only for one that this process has serialized, because it may be a pickle."""
    return _body_fields(envelope, envelope["content-type"]).get("method")


def _body_fields(envelope: Envelope, accepted: str) -> dict[str, Any]:
    with contextlib.suppress(KombuError):
        body = serialization.loads(base64.b64decode(envelope["body"]), envelope["content-type"], envelope["content-encoding"], [accepted])
        if isinstance(body, dict):
            return body
    return {}


def _due(eta: object) -> datetime | None:
    """Reads the time as a worker does, and leaves it to the worker to report an invalid one."""
    try:
        due: datetime | None = maybe_iso8601(eta)
    except (TypeError, ValueError):
        return None
    if due is None:
        return None
    if due.tzinfo is None:
        due = due.replace(tzinfo=timezone.utc)
    return due if due > datetime.now(timezone.utc) else None
