"""The OPTIONS of a backend in the TASKS setting."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from datetime import timedelta
from typing import Any

from django.core.exceptions import ImproperlyConfigured

from .._blocking import Client
from .._policy import Policy
from .._registration import Options
from ..tasks._sender import DEFAULT_PARTITIONS, DEFAULT_RETRY_SECONDS, DEFAULT_TTL, Sender, client_timeout

_clients: dict[str, Client] = {}
"""Django creates a backend for each thread, and those with the same settings share a client."""


@dataclass(frozen=True, kw_only=True)
class Settings:
    connect: Mapping[str, Any] = field(default_factory=dict)
    queue_prefix: str = ""
    partitions: int = DEFAULT_PARTITIONS
    ttl: float | timedelta = DEFAULT_TTL
    retry_for: float = DEFAULT_RETRY_SECONDS
    outbox: str | None = None
    imports: Sequence[str] = ()
    subscription: Options = field(default_factory=dict)
    policies: Mapping[str, Policy] = field(default_factory=dict)

    @classmethod
    def read(cls, alias: str, options: Mapping[str, Any]) -> "Settings":
        known = [each.name for each in fields(cls)]
        if unknown := [name for name in options if name not in known]:
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has the unknown option {unknown[0]!r}: expected one of {', '.join(known)}")
        if isinstance(options.get("imports"), str):
            raise ImproperlyConfigured(f"the option 'imports' of TASKS[{alias!r}] must be a list of modules")
        return cls(**{**options, "policies": _read_policies(alias, options.get("policies", {}))})

    def queue(self, queue_name: str) -> str:
        """Returns the broker's name for one of Django's queues."""
        return self.queue_prefix + queue_name

    def sender(self, queue_name: str) -> Sender:
        arguments: dict[str, Any] = {"timeout": client_timeout(self.retry_for), **self.connect}
        key = repr(arguments)
        client = _clients.get(key) or _clients.setdefault(key, Client(**arguments))
        return Sender(self.queue(queue_name), client, self.partitions, self.ttl, self.retry_for)


def _read_policies(alias: str, given: object) -> dict[str, Policy]:
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(f"the option 'policies' of TASKS[{alias!r}] must be a dict by the module path of each task")
    policies = {}
    for topic, arguments in given.items():
        try:
            policies[topic] = Policy(**arguments)
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has an invalid policy for {topic}: {error}") from None
    return policies
