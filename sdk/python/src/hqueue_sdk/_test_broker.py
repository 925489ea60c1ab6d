"""The state through which the fixture `hqueue_broker` gets the jobs of `Tasks` objects and Django backends that exist already."""

from typing import Any

from . import _settings

addresses: set[str] = set()
"""The addresses of this process's `testing.Broker` objects. A client of such a broker was set up by the tests, and is left alone."""
stand_ins: dict[Any, Any] | None = None
"""During a test, this holds the senders and clients that take the place of the application's own."""


def is_named_by(url: str | None) -> bool:
    try:
        return url is not None and not addresses.isdisjoint(_settings.addresses(url))
    except ValueError:
        return False
