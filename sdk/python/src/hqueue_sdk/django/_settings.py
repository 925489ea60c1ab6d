"""The OPTIONS of a backend in the TASKS setting."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from datetime import timedelta
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from .. import _test_broker
from .._blocking import Client
from .._policy import Policy
from .._registration import Options
from ..tasks._listener import Hook
from ..tasks._request import Request, SetHeaders
from ..tasks._sender import DEFAULT_PARTITIONS, DEFAULT_RETRY_SECONDS, Sender, client_timeout

_clients: dict[str, Client] = {}
"""Django creates a backend for each thread, and those with the same settings share a client."""


@dataclass(frozen=True, kw_only=True)
class Settings:
    connect: Mapping[str, Any] = field(default_factory=dict)
    queue_prefix: str = ""
    partitions: int = DEFAULT_PARTITIONS
    ttl: float | timedelta | None = None
    retry_for: float = DEFAULT_RETRY_SECONDS
    outbox: str | None = None
    imports: Sequence[str] = ()
    subscription: Options = field(default_factory=dict)
    policies: Mapping[str, Policy] = field(default_factory=dict)
    schedules: Mapping[str, Request] = field(default_factory=dict)
    around: Hook | str | None = None
    set_headers: SetHeaders | str | None = None
    context_per_thread: bool = False

    @classmethod
    def read(cls, alias: str, options: Mapping[str, Any]) -> Settings:
        known = [each.name for each in fields(cls)]
        if unknown := [name for name in options if name not in known]:
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has the unknown option {unknown[0]!r}: expected one of {', '.join(known)}")
        if isinstance(options.get("imports"), str):
            raise ImproperlyConfigured(f"the option 'imports' of TASKS[{alias!r}] must be a list of modules")
        for name in ("around", "set_headers"):
            if not (callable(options.get(name)) or isinstance(options.get(name), str | None)):
                raise ImproperlyConfigured(f"the option {name!r} of TASKS[{alias!r}] must be a function or its module path")
        policies = _read_by_task(alias, options, "policies", lambda _, arguments: Policy(**arguments))
        schedules = _read_by_task(alias, options, "schedules", _schedule)
        return cls(**{**options, "policies": policies, "schedules": schedules})

    def queue(self, queue_name: str) -> str:
        """Returns the broker's name for one of Django's queues."""
        return self.queue_prefix + queue_name

    def sender(self, queue_name: str) -> Sender:
        arguments: dict[str, Any] = {"timeout": client_timeout(self.retry_for)}
        clients = _test_broker.stand_ins
        if clients is None or _test_broker.is_named_by(self.connect.get("url")):
            arguments.update(self.connect)
            clients = _clients
        key = repr(arguments)
        client = clients.get(key) or clients.setdefault(key, Client(**arguments))
        return Sender(self.queue(queue_name), client, self.partitions, self.ttl, self.retry_for)


def load_hook(hook: Callable[..., Any] | str | None) -> Callable[..., Any] | None:
    """A path is imported at its first use, because its module may define tasks, which need the backend to exist."""
    found: Callable[..., Any] | None = import_string(hook) if isinstance(hook, str) else hook
    return found


def _read_by_task(alias: str, options: Mapping[str, Any], option: str, read: Callable[[str, Any], object]) -> dict[str, Any]:
    given = options.get(option, {})
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(f"the option {option!r} of TASKS[{alias!r}] must be a dict by the module path of each task")
    entries = {}
    for topic, arguments in given.items():
        try:
            entries[topic] = read(topic, arguments)
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"the option {option!r} of TASKS[{alias!r}] is invalid for {topic}: {error}") from None
    return entries


def _schedule(topic: str, arguments: Any) -> Request:
    if isinstance(arguments, Mapping) and arguments.keys() <= {"cron", "time_zone", "every"}:
        request = Request(task=topic, name=topic, **arguments)
        if request.is_schedule:
            request.check()
            return request
    raise ValueError("expected a dict with 'every', or with 'cron' and an optional 'time_zone'")
