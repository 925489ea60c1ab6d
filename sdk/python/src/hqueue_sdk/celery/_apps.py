"""What the transport needs from an application's configuration. kombu does not tell it which application a connection belongs to."""

from collections.abc import Iterator
from typing import Any

from celery._state import _get_active_apps
from celery.exceptions import ImproperlyConfigured

from . import _settings
from ._install import SCHEME


def using(settings: _settings.Settings) -> Iterator[Any]:
    """Yields the applications of this process that use these brokers and queues."""
    for app in list(_get_active_apps()):
        # Reading the configuration of an unused application would load it too early.
        if app.configured and settings in (_settings_of(app, app.conf.broker_read_url), _settings_of(app, app.conf.broker_write_url)):
            yield app


def _settings_of(app: Any, url: object) -> _settings.Settings | None:
    if f"{SCHEME}://" not in str(url):
        return None
    try:
        return _settings.read(app.connection_for_write(url))
    except ImproperlyConfigured:
        # That application reports it when it connects.
        return None


def check_backend(app: Any) -> None:
    """That backend needs a temporary queue for each client."""
    if str(app.backend_cls or app.conf.result_backend).partition(":")[0] == "rpc":
        raise ImproperlyConfigured("HQueue does not support the result backend rpc://: store results in a database or Redis")


def queues_bound_to(app: Any, exchange: str) -> Iterator[Any]:
    for queue in list(app.amqp.queues.values()):
        if any(each.exchange and each.exchange.name == exchange for each in (queue, *queue.bindings)):
            yield queue
