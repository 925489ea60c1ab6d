"""Loaded by pytest when the SDK is installed."""

import os
from collections.abc import Iterator

import pytest

from . import _test_broker
from .testing import Broker

_CREDENTIALS = ("HQUEUE_TLS", "HQUEUE_TLS_CA", "HQUEUE_TLS_CERT", "HQUEUE_TLS_KEY", "HQUEUE_TOKEN", "HQUEUE_TOKEN_FILE")


def _broker(monkeypatch: pytest.MonkeyPatch) -> Iterator[Broker]:
    """An empty HQueue broker that runs for one test, and gets that test's jobs."""
    with Broker() as broker:
        if not _test_broker.is_named_by(os.environ.get("HQUEUE_CONNECT")):
            # The stand-ins connect through the environment, as do the programs that the test starts.
            monkeypatch.setenv("HQUEUE_CONNECT", broker.url)
            for name in _CREDENTIALS:
                monkeypatch.delenv(name, raising=False)
            monkeypatch.setattr(_test_broker, "stand_ins", {})
        yield broker


# Not a decorator, so that the package also type-checks where pytest is not installed.
hqueue_broker = pytest.fixture(_broker, name="hqueue_broker")
