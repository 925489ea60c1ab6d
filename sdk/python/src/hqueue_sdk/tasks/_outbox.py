"""Enqueues a job in the application's database transaction. docs/outbox.md describes the function that this calls."""

import contextlib
import inspect
import json
import sys
from collections.abc import Sequence
from typing import Any

from .._message import Data, Receipt, to_bytes
from .._threads import logger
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


class Outbox:
    """Writes rows with one statement. It only warns if there is no transaction, because the job is still stored and runs."""

    _has_warned = False

    def put(self, transaction: object, rows: Sequence[Row]) -> Receipt:
        self._check(write(transaction, rows))
        return RECEIPT

    async def aput(self, transaction: object, rows: Sequence[Row]) -> Receipt:
        self._check(await _awrite(transaction, rows))
        return RECEIPT

    def _check(self, used: object) -> None:
        if not self._has_warned and _has_committed(used):
            self._has_warned = True
            logger.warning(
                "a job was enqueued on a %s that is not in a transaction, so a rollback cannot undo it: "
                "pass the connection of an open transaction, or SQLAlchemy's session itself",
                type(used).__name__,
            )


def write(transaction: Any, rows: Sequence[Row]) -> object:
    """Returns the driver's connection or cursor that it has used."""
    if _is_async(transaction):
        raise TypeError("an async transaction needs aenqueue or aenqueue_many")
    statement, values = _statement(rows)
    if _is_instance(transaction, "sqlalchemy.orm", "Session", "scoped_session"):
        transaction = transaction.connection()
    if _is_instance(transaction, "sqlalchemy.engine", "Connection"):
        # SQLAlchemy begins its transaction only for a statement that goes through it.
        named = {f"p{index}": value for index, value in enumerate(values)}
        transaction.execute(sys.modules["sqlalchemy"].text(statement % tuple(f"(:{name})" for name in named)), named).close()
        return transaction.connection.driver_connection
    if hasattr(transaction, "fetchone"):
        transaction.execute(statement, values)
        return getattr(transaction, "connection", transaction)
    if hasattr(transaction, "cursor"):
        with contextlib.closing(transaction.cursor()) as cursor:
            cursor.execute(statement, values)
            return getattr(cursor, "connection", transaction)
    raise TypeError(f"transaction must be a DB-API connection or cursor, or SQLAlchemy's session or connection, not {type(transaction).__name__}")


async def _awrite(transaction: Any, rows: Sequence[Row]) -> object:
    if _is_instance(transaction, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        transaction = transaction()
    if _is_instance(transaction, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        return await transaction.run_sync(write, rows)
    statement, values = _statement(rows)
    if hasattr(transaction, "fetchval"):
        await transaction.execute(statement % tuple(f"${index + 1}" for index in range(len(values))), *values)
        return transaction
    if _is_async(transaction):
        await transaction.execute(statement, values)
        return getattr(transaction, "connection", transaction)
    raise TypeError(f"in an async enqueue, transaction must be an async connection, cursor or session, not {type(transaction).__name__}")


def _statement(rows: Sequence[Row]) -> tuple[str, tuple[object, ...]]:
    return (_PUT, rows[0]) if len(rows) == 1 else (_PUT_MANY, (json.dumps(rows, ensure_ascii=False),))


def _is_instance(value: object, module: str, *classes: str) -> bool:
    """Imports nothing, because the SDK depends on no database library."""
    return any(isinstance(value, getattr(sys.modules.get(module), name, ())) for name in classes)


def _is_async(transaction: object) -> bool:
    return hasattr(transaction, "fetchval") or inspect.iscoroutinefunction(getattr(transaction, "execute", None))


def _has_committed(used: Any) -> bool:
    """Asks the driver after the statement, when it has begun any implicit transaction."""
    if _is_instance(used, "asyncpg", "Connection"):
        return not used.is_in_transaction()
    if (status := getattr(getattr(used, "info", None), "transaction_status", None)) is not None:
        return bool(status == _IDLE)
    return _is_instance(used, "asyncpg", "Pool") or getattr(used, "autocommit", None) is True


def will_commit(transaction: object) -> bool:
    """Whether the driver shows, before a statement, that it would be committed at once."""
    # A closed connection may refuse the question. The statement then reports that.
    with contextlib.suppress(Exception):
        used = getattr(transaction, "connection", transaction) if hasattr(transaction, "fetchone") else transaction
        return getattr(used, "autocommit", True) is True and _has_committed(used)
    return False


def parameters(queue: str, request: Request) -> Row:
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
