"""Registers the transport with kombu, and its start-up step with Celery's workers. Both are loaded on first use."""

from typing import Any

from celery.signals import worker_init
from kombu.transport import TRANSPORT_ALIASES

SCHEME = "hqueue"


def install() -> None:
    TRANSPORT_ALIASES[SCHEME] = f"{__package__}._transport:Transport"
    worker_init.connect(_add_step)


def _add_step(sender: Any, **_: object) -> None:
    sender.app.steps["consumer"].add(f"{__package__}._step:HQueue")
