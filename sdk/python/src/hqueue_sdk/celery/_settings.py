"""Reads the broker URL and `broker_transport_options`."""

import re
from collections.abc import Callable
from dataclasses import dataclass, fields
from datetime import timedelta
from typing import Any
from urllib.parse import parse_qsl

from celery.exceptions import ImproperlyConfigured
from celery.utils.serialization import strtobool

from .._settings import File
from ..tasks._sender import DEFAULT_PARTITIONS, DEFAULT_RETRY_SECONDS

_PARSERS: dict[str, Callable[[str], object]] = {"tls": strtobool, "partitions": int, "ttl": float, "retry_for": float}
"""For the options in a URL that are not strings."""


@dataclass(frozen=True)
class Settings:
    """Each field after `url` is a transport option."""

    url: str
    tls: bool | None = None
    tls_ca: File | None = None
    tls_cert: File | None = None
    tls_key: File | None = None
    token_file: File | None = None
    queue_prefix: str = ""
    partitions: int = DEFAULT_PARTITIONS
    ttl: float | timedelta | None = None
    retry_for: float = DEFAULT_RETRY_SECONDS

    def queue_name(self, name: str) -> str:
        """Celery allows any character, and itself puts an @ into the names of `worker_direct`."""
        return re.sub(r"[^A-Za-z0-9_.-]", lambda found: "_" + found[0].encode().hex(), self.queue_prefix + name)


_OPTIONS = [field.name for field in fields(Settings)[1:]]


def read(connection: Any) -> Settings:
    """Ignores unknown transport options, because kombu and the application's previous transport keep theirs in the same place."""
    given = connection.transport_options
    # kombu splits a URL at semicolons. The SDK gets all brokers, so that it can fail over without interrupting tasks.
    urls = [each.partition("?") for each in dict.fromkeys(connection.alt or [connection.hostname])]
    url = ",".join(each.removeprefix("hqueue://").rstrip("/") for each, _, _ in urls)
    in_url = {name: text for _, _, query in urls for name, text in parse_qsl(query, keep_blank_values=True)}
    # A password can contain a question mark.
    if "@" in url or any("@" in query for _, _, query in urls) or "token" in given or "token" in in_url:
        raise ImproperlyConfigured("give HQueue's token in the transport option token_file or in HQUEUE_TOKEN, where `celery inspect` cannot show it")
    options = {name: given[name] for name in _OPTIONS if name in given}
    options.update({name: _parse(name, text) for name, text in in_url.items()})
    if connection.ssl is True:
        options["tls"] = True
    elif connection.ssl:
        raise ImproperlyConfigured("with HQueue, replace broker_use_ssl with the transport options tls, tls_ca, tls_cert and tls_key")
    return Settings(url, **options)


def _parse(name: str, text: str) -> object:
    if name not in _OPTIONS:
        raise ImproperlyConfigured(f"unknown option {name!r} in the broker URL: expected one of {', '.join(_OPTIONS)}")
    try:
        return _PARSERS.get(name, str)(text)
    except (TypeError, ValueError) as error:
        raise ImproperlyConfigured(f"invalid {name} in the broker URL: {error}") from error
