"""The SDK's errors, as kombu and Celery expect them."""

import contextlib
from collections.abc import Iterator

from kombu.exceptions import OperationalError

from .._errors import Error, is_refusal


class Unavailable(ConnectionError):
    """Celery retries this, and reports it as an `OperationalError` when it gives up."""


@contextlib.contextmanager
def translated() -> Iterator[None]:
    """A refusal does not become a channel error, because `celery purge` reports those as an empty queue."""
    try:
        yield
    except Error as error:
        if is_refusal(error):
            raise OperationalError(str(error)) from error
        raise Unavailable(str(error)) from error
