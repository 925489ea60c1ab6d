"""Registers the transport with kombu, and its start-up step with Celery's workers. Both are loaded on first use."""

from typing import Any

from celery._state import _get_active_apps
from celery.signals import worker_init
from kombu.transport import TRANSPORT_ALIASES

SCHEME = "hqueue"
_STEP = f"{__package__}._step:HQueue"


def register_transport() -> None:
    TRANSPORT_ALIASES[SCHEME] = f"{__package__}._transport:Transport"


def register_step() -> None:
    """Call this once the transport is in use, because the step does not even load with every version of Celery.

    A worker finds its transport before it builds its steps. That is after `worker_init` if a receiver of that signal sets the URL.
    """
    worker_init.connect(_add_step)
    for app in list(_get_active_apps()):
        app.steps["consumer"].add(_STEP)


def _add_step(sender: Any, **_: object) -> None:
    sender.app.steps["consumer"].add(_STEP)
