"""Whether the jobs that are being enqueued are unique. Django's `Task.using` has no argument for it."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar

is_unique: ContextVar[bool] = ContextVar("unique", default=False)


@contextlib.contextmanager
def unique(value: bool = True, /) -> Iterator[None]:
    """Makes the jobs unique that this thread or async task enqueues inside the block, as `hqueue_sdk.tasks.Task.using` describes.

    It also applies to `aenqueue` and the outbox. A nested block replaces it, so `unique(False)` enqueues ordinary jobs.
    """
    with is_unique.set(value):
        yield
