"""Loaded by pytest when the SDK is installed."""

from collections.abc import Iterator

import pytest

from .testing import Broker


def _broker() -> Iterator[Broker]:
    """An empty HQueue broker that runs for one test."""
    with Broker() as broker:
        yield broker


# Not a decorator, so that the package also type-checks where pytest is not installed.
hqueue_broker = pytest.fixture(_broker, name="hqueue_broker")
