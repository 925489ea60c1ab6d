"""What all kombu connections of a process with the same settings share. It survives `fork`, as its client does."""

import functools

from .._blocking import Client
from ..tasks._sender import Sender, client_timeout
from ._control import ControlQueue
from ._settings import Settings

_MAX_CLUSTERS = 16
"""An application has one or two, but a test suite may start a broker for each test."""


class Cluster:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.client = Client(
            settings.url,
            tls=settings.tls,
            tls_ca=settings.tls_ca,
            tls_cert=settings.tls_cert,
            tls_key=settings.tls_key,
            token_file=settings.token_file,
            timeout=client_timeout(settings.retry_for),
        )
        self.control = ControlQueue(self.client, settings.queue_name("celery.control"), client_timeout(settings.retry_for))

    def sender(self, queue: str) -> Sender:
        settings = self.settings
        return Sender(settings.queue_name(queue), self.client, settings.partitions, settings.ttl, settings.retry_for)


shared = functools.lru_cache(_MAX_CLUSTERS)(Cluster)
