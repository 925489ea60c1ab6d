"""Converts between kombu's messages and HQueue's. The value is the envelope that kombu also stores in Redis:

    {"body": BASE64, "content-type": ..., "content-encoding": ..., "headers": {"task": ..., "eta": ...}, "properties": {...}}
"""

import base64
import contextlib
import time
from datetime import UTC, datetime
from typing import Any

from celery.utils.time import maybe_iso8601
from kombu import serialization
from kombu.exceptions import KombuError
from kombu.utils import json
from kombu.utils.functional import maybe_list

from .._errors import Reject
from .._message import KEY_HEADER, Message
from ..tasks._request import Request

Envelope = dict[str, Any]

UNNAMED = "celery.message"
"""The topic of a message that names no task."""
_SENT = "celery-sent"
"""A header with seconds since 1970. The id of a delayed message only tells when it was released."""


def encode(envelope: Envelope) -> bytes:
    text: str = json.dumps(envelope)
    return text.encode()


def decode(message: Message, channel: Any, tag: str = "", may_have_run: bool = False) -> Any:
    """Returns a kombu message. It gets a new tag, so that a late acknowledgement cannot settle another delivery."""
    try:
        envelope = json.loads(message.value)
        envelope["properties"]["delivery_tag"] = tag
        envelope["properties"]["delivery_info"]["redelivered"] = may_have_run or message.attempt > 1
        return channel.Message(envelope, channel=channel)
    except Exception as error:
        raise Reject(f"not a Celery message ({type(error).__name__})") from error


def job(envelope: Envelope) -> Request:
    """The task's id is not the idempotency key, because its retries have the same one."""
    fields = _task_fields(envelope)
    key = envelope["headers"].get(KEY_HEADER)
    if not isinstance(key, str | bytes | None):
        key = str(key)
    headers = {_SENT: str(int(time.time()))}
    return Request(task=str(fields.get("task") or UNNAMED), value=encode(envelope), key=key, headers=headers, deliver_at=_due(fields.get("eta")))


def sent_at(message: Message) -> int | None:
    text = message.headers.get(_SENT, b"")
    return int(text) if text.isdigit() else None


def task_id(message: Message) -> str | None:
    fields = _stored_fields(message)
    return str(fields["id"]) if "id" in fields else None


def seconds_until_due(message: Message, headers: object) -> float:
    """Uses this machine's clock, as Celery does. The decoded message's `headers` save a second parse, except in version 1 of the protocol."""
    fields = headers if isinstance(headers, dict) and "task" in headers else _stored_fields(message)
    due = _due(fields.get("eta"))
    return 0 if due is None else due.timestamp() - time.time()


def own_command(envelope: Envelope) -> dict[str, Any]:
    """Only for a command that this process has serialized, because it may be a pickle."""
    return _body_fields(envelope, envelope["content-type"])


def revoked_by(command: dict[str, Any]) -> list[str]:
    if command.get("method") not in ("revoke", "terminate"):
        return []
    return [str(each) for each in maybe_list(command["arguments"].get("task_id")) or ()]


def _stored_fields(message: Message) -> dict[str, Any]:
    try:
        return dict(_task_fields(json.loads(message.value)))
    except (KeyError, TypeError, ValueError):
        return {}


def _task_fields(envelope: Envelope) -> dict[str, Any]:
    """Version 1 of Celery's protocol has these fields in the body."""
    headers: dict[str, Any] = envelope["headers"]
    return headers if "task" in headers else _body_fields(envelope, "application/json")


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
        due = due.replace(tzinfo=UTC)
    return due if due > datetime.now(UTC) else None
