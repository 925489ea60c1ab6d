"""Enqueues a job in the application's database transaction. docs/outbox.md describes the function that this calls."""

import contextlib
import inspect
import json
import sys
from collections.abc import Sequence
from typing import Any

from .._message import Data, Receipt, to_bytes
from . import _unique
from ._request import Request, invent_key

Row = tuple[str, str, str, str, str, float | None]

RECEIPT = Receipt(-1, None)
"""The job gets its partition and its id only after the commit."""
_PUT = (
    "SELECT hqueue_outbox.put(%s::text, %s::text, %s::text,"
    " key => %s::text, headers => %s::text::jsonb, delay => make_interval(secs => %s::float8))"
)
_PUT_MANY = (
    _PUT % tuple(f"(job ->> {column})" for column in range(6))
    + " FROM jsonb_array_elements(%s::text::jsonb) WITH ORDINALITY AS jobs (job, place) ORDER BY place"
)
_IDLE = 0
"""libpq's status of a connection that has no open transaction."""


def put(transaction: Any, rows: Sequence[Row]) -> Receipt:
    """Writes the rows with one statement. Raises `ValueError` instead if a rollback could not undo that."""
    if _is_async(transaction):
        raise TypeError("an async transaction needs aenqueue or aenqueue_many")
    statement, values = _statement(rows)
    if _is_instance(transaction, "sqlalchemy.orm", "Session", "scoped_session"):
        transaction = transaction.connection()
    if _is_instance(transaction, "sqlalchemy.engine", "Connection"):
        # SQLAlchemy begins its transaction only for a statement that goes through it.
        if getattr(transaction.connection.dbapi_connection, "autocommit", None) is True:
            if not transaction.in_transaction():
                # The statement would do this too. An application's listener of the event `begin` may open the transaction.
                transaction.begin()
            _require_transaction(transaction.connection.driver_connection)
        named = {f"p{index}": value for index, value in enumerate(values)}
        transaction.execute(sys.modules["sqlalchemy"].text(statement % tuple(f"(:{name})" for name in named)), named).close()
    elif hasattr(transaction, "fetchone"):
        _check_cursor(transaction, transaction)
        transaction.execute(statement, values)
    elif hasattr(transaction, "cursor"):
        with contextlib.closing(transaction.cursor()) as cursor:
            _check_cursor(cursor, transaction)
            cursor.execute(statement, values)
    else:
        raise TypeError(f"transaction must be a DB-API connection or cursor, or SQLAlchemy's session or connection, not {type(transaction).__name__}")
    return RECEIPT


async def aput(transaction: Any, rows: Sequence[Row]) -> Receipt:
    if _is_instance(transaction, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        transaction = transaction()
    if _is_instance(transaction, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        await transaction.run_sync(put, rows)
        return RECEIPT
    statement, values = _statement(rows)
    if hasattr(transaction, "fetchval"):
        _require_transaction(transaction)
        await transaction.execute(statement % tuple(f"${index + 1}" for index in range(len(values))), *values)
    elif _is_async(transaction):
        connection = getattr(transaction, "connection", transaction)
        if _has_stale_status(connection):
            async with connection.pipeline():
                pass
        _require_transaction(connection)
        await transaction.execute(statement, values)
    else:
        raise TypeError(f"in an async enqueue, transaction must be an async connection, cursor or session, not {type(transaction).__name__}")
    return RECEIPT


def _statement(rows: Sequence[Row]) -> tuple[str, tuple[object, ...]]:
    return (_PUT, rows[0]) if len(rows) == 1 else (_PUT_MANY, (json.dumps(rows, ensure_ascii=False),))


def _is_instance(value: object, module: str, *classes: str) -> bool:
    """Imports nothing, because the SDK depends on no database library."""
    return any(isinstance(value, getattr(sys.modules.get(module), name, ())) for name in classes)


def _is_async(transaction: object) -> bool:
    return hasattr(transaction, "fetchval") or inspect.iscoroutinefunction(getattr(transaction, "execute", None))


def _has_stale_status(connection: Any) -> bool:
    """In pipeline mode, psycopg learns of a transaction only when the pipeline is synchronised, which a nested block does."""
    return _is_instance(connection, "psycopg", "Connection", "AsyncConnection") and connection.autocommit and bool(connection.info.pipeline_status)


def _commits_at_once(connection: Any) -> bool:
    if _is_instance(connection, "asyncpg", "Pool"):
        return True
    if _is_instance(connection, "asyncpg", "Connection"):
        return not connection.is_in_transaction()
    # aiopg is always in auto-commit, and has psycopg2's connection in `raw`.
    connection = getattr(connection, "raw", connection)
    status = getattr(getattr(connection, "info", None), "transaction_status", _IDLE)
    return getattr(connection, "autocommit", None) is True and status == _IDLE


def _require_transaction(connection: object) -> None:
    if _commits_at_once(connection):
        raise ValueError(
            f"the {type(connection).__name__} is not in a transaction, so a rollback could not undo the job: "
            "pass the connection of an open transaction, or SQLAlchemy's session itself"
        )


def _check_cursor(cursor: Any, owner: object) -> None:
    # Outside `atomic`, Django commits every write at once, and a job is no exception.
    if _is_instance(cursor, "django.db.backends.utils", "CursorWrapper"):
        return
    connection: Any = getattr(cursor, "connection", owner)
    if _is_instance(connection, "psycopg2.extensions", "connection") and _commits_at_once(connection):
        # In auto-commit, psycopg2 begins the transaction of a `with` block only at its first statement.
        cursor.execute("SELECT 1")
    elif _has_stale_status(connection):
        with connection.pipeline():
            pass
    _require_transaction(connection)


def parameters(queue: str, request: Request) -> Row:
    """Raises for an invalid job, because an error from the database would abort the transaction."""
    request.check()
    if request.delay and request.deliver_at is not None:
        raise ValueError("delay and deliver_at cannot be combined")
    if request.unique:
        request = _unique.marked(request)
    headers = {_text(name): _text(value) for name, value in (request.headers or {}).items()}
    key = _text(request.key or invent_key())
    return queue, request.task, request.value.decode(), key, json.dumps(headers), request.due_in() or None


def _text(data: Data) -> str:
    with contextlib.suppress(UnicodeError):
        if "\0" not in (text := to_bytes(data).decode()):
            return text
    raise ValueError(f"in a transaction, keys and headers must be UTF-8 without NUL, and {data!r} is not")
