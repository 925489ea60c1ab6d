"""One kombu connection. The SDK reconnects and fails over by itself, so Celery keeps its running tasks meanwhile."""

import os
import re
from typing import Any

from celery._state import get_current_worker_task
from kombu.transport import virtual

from .._runtime import block_on
from . import _apps, _cluster, _settings
from ._channel import Channel
from ._errors import Unavailable, translated
from ._follower import Mailbox
from ._inbox import Inbox
from ._install import SCHEME, register_step

# kombu imports this module only for a connection to HQueue.
register_step()


class Transport(virtual.Transport):  # type: ignore[misc]
    Channel = Channel
    driver_type = SCHEME
    driver_name = "hqueue-sdk"
    can_parse_url = True
    connection_errors = (*virtual.Transport.connection_errors, Unavailable)
    # Celery turns remote control off unless the transport has fanout exchanges.
    implements = virtual.Transport.implements.extend(asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"]))

    def __init__(self, client: Any, **kwargs: object) -> None:
        super().__init__(client, **kwargs)
        self.mailboxes: dict[str, Mailbox] = {}
        self._event_exchanges = {"celeryev"}
        self._inbox: Inbox | None = None
        self._hub: Any = None
        self._pid = os.getpid()

    @property
    def inbox(self) -> Inbox:
        """Most connections only publish, and need no sockets of their own."""
        if self._inbox is None:
            self._inbox = Inbox()
        return self._inbox

    @property
    def is_inherited(self) -> bool:
        """kombu closes connections after a fork, which must not disturb the parent."""
        return self._pid != os.getpid()

    def is_control(self, exchange: str | None) -> bool:
        return exchange is not None and (exchange.endswith(".pidbox") or exchange in self._event_exchanges)

    @translated()
    def establish_connection(self) -> Any:
        settings = _settings.read(self.client)
        for app in _apps.using(settings):
            _apps.check_backend(app)
            self._event_exchanges.add(app.conf.event_exchange)
        self._pid = os.getpid()
        self.cluster = _cluster.shared(settings)
        # Celery fails a task for good if its retry cannot connect within a second. The send itself keeps trying for `retry_for`.
        if get_current_worker_task() is None:
            block_on(self.cluster.client._open())
        return super().establish_connection()

    def close_connection(self, connection: Any) -> None:
        if self._hub is not None and not self.is_inherited:
            self._hub.remove(self.inbox)
        super().close_connection(connection)
        self._hub = None
        self._inbox = None

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        self._hub = loop
        loop.add_reader(self.inbox, self.inbox.deliver_one, 0)

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        if not self.inbox.deliver_one(timeout):
            raise TimeoutError

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """kombu cannot parse several addresses. A password or token is refused later, but must not reach the log first."""
        return uri if include_password else re.sub(r"(?<=//).*(?=@)|(?<=[?&]token=)[^&]*", mask, uri)
