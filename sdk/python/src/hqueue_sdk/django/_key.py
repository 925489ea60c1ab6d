"""The key of the jobs that are being enqueued. Django's `Task.using` has no argument for it."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar

current_key: ContextVar[str | None] = ContextVar("key", default=None)


@contextlib.contextmanager
def key(value: str | None, /) -> Iterator[None]:
    """Gives a key to the jobs that this thread or async task enqueues inside the block. With None or "", they have no key.

    Jobs with the same key run one at a time and in order, unless the subscriber has a higher `concurrency-per-key`.
    The key also applies to `aenqueue` and the outbox. A nested block replaces it, so `key(None)` removes it.
    """
    if value is not None and not isinstance(value, str):
        raise TypeError(f"a key must be a str or None, not {type(value).__name__}")
    token = current_key.set(value)
    try:
        yield
    finally:
        current_key.reset(token)
