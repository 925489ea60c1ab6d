"""Enqueues a job in the application's database transaction. docs/outbox.md describes the function that this calls."""

import contextlib
import inspect
import json
from typing import Any

from .._message import Data, Receipt, to_bytes
from ._request import Request, invent_key

RECEIPT = Receipt(-1, None)
"""The job gets its partition and its id only after the commit."""
_PUT = (
    "SELECT hqueue_outbox.put(%s::text, %s::text, %s::text,"
    " key => %s::text, headers => %s::text::jsonb, delay => make_interval(secs => %s::float8))"
)
_PUT_FOR_ASYNCPG = _PUT % ("$1", "$2", "$3", "$4", "$5", "$6")


def put(queue: str, request: Request) -> Receipt:
    values = parameters(queue, request)
    transaction: Any = request.transaction
    if _is_async(transaction):
        raise TypeError("an async transaction needs aenqueue or aenqueue_many")
    if hasattr(transaction, "fetchone"):
        transaction.execute(_PUT, values)
    elif hasattr(transaction, "cursor"):
        with contextlib.closing(transaction.cursor()) as cursor:
            cursor.execute(_PUT, values)
    else:
        raise TypeError(f"transaction must be a DB-API connection or cursor, not {type(transaction).__name__}")
    return RECEIPT


async def aput(queue: str, request: Request) -> Receipt:
    values = parameters(queue, request)
    transaction: Any = request.transaction
    if hasattr(transaction, "fetchval"):
        await transaction.execute(_PUT_FOR_ASYNCPG, *values)
    elif _is_async(transaction):
        await transaction.execute(_PUT, values)
    else:
        raise TypeError(f"in an async enqueue, transaction must be an async connection or cursor, not {type(transaction).__name__}")
    return RECEIPT


def _is_async(transaction: object) -> bool:
    return hasattr(transaction, "fetchval") or inspect.iscoroutinefunction(getattr(transaction, "execute", None))


def parameters(queue: str, request: Request) -> tuple[object, ...]:
    """Raises for an invalid job, because an error from the database would abort the transaction."""
    request.check()
    if request.delay and request.deliver_at is not None:
        raise ValueError("delay and deliver_at cannot be combined")
    headers = {_text(name): _text(value) for name, value in (request.headers or {}).items()}
    key = _text(request.key or invent_key())
    return queue, request.task, request.value.decode(), key, json.dumps(headers), request.due_in() or None


def _text(data: Data) -> str:
    with contextlib.suppress(UnicodeError):
        if "\0" not in (text := to_bytes(data).decode()):
            return text
    raise ValueError(f"in a transaction, keys and headers must be UTF-8 without NUL, and {data!r} is not")
