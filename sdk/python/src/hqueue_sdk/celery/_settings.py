"""Reads the broker URL and `broker_transport_options`."""

import re
from dataclasses import dataclass, fields
from datetime import timedelta
from typing import Any

from celery.exceptions import ImproperlyConfigured

from .._settings import File
from ..tasks._sender import DEFAULT_PARTITIONS, DEFAULT_RETRY_SECONDS, DEFAULT_TTL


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
    ttl: float | timedelta = DEFAULT_TTL
    retry_for: float = DEFAULT_RETRY_SECONDS

    def queue_name(self, name: str) -> str:
        """Celery allows any character, and itself puts an @ into the names of `worker_direct`."""
        return re.sub(r"[^A-Za-z0-9_.-]", lambda found: "_" + found[0].encode().hex(), self.queue_prefix + name)


def read(connection: Any) -> Settings:
    """Ignores unknown options, because kombu and the application's previous transport keep theirs in the same place."""
    given = connection.transport_options
    # kombu splits a URL at semicolons. The SDK gets all brokers, so that it can fail over without interrupting tasks.
    urls = dict.fromkeys(connection.alt or [connection.hostname])
    url = ",".join(each.removeprefix("hqueue://").rstrip("/") for each in urls)
    if "@" in url or "token" in given:
        raise ImproperlyConfigured("give HQueue's token in the transport option token_file or in HQUEUE_TOKEN, where `celery inspect` cannot show it")
    options = {field.name: given[field.name] for field in fields(Settings)[1:] if field.name in given}
    if connection.ssl is True:
        options["tls"] = True
    elif connection.ssl:
        raise ImproperlyConfigured("with HQueue, replace broker_use_ssl with the transport options tls, tls_ca, tls_cert and tls_key")
    return Settings(url, **options)
