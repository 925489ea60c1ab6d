"""Where the jobs of one `Tasks` object go: to its broker, to a recording, or to the broker of the running test."""

from .. import _test_broker
from .._blocking import Client
from .._brokers import Brokers
from ._manager import Manager
from ._recording import Recorder
from ._request import SetHeaders
from ._sender import Sender


class Outlet:
    def __init__(self, sender: Sender, client: Client | None, set_headers: SetHeaders | None) -> None:
        self.recorder: Recorder | None = None
        self.set_headers = set_headers
        self._sender = sender
        self._client = client
        # A client that is created during a test is that test's own choice.
        if client is not None and _test_broker.stand_ins is not None:
            _test_broker.stand_ins[self] = sender

    @property
    def target(self) -> Sender | Recorder:
        return self.recorder or self.sender

    @property
    def manager(self) -> Manager | Recorder:
        return self.recorder or Manager(self.sender.destination)

    @property
    def sender(self) -> Sender:
        stand_ins: dict[Outlet, Sender] | None = _test_broker.stand_ins
        if stand_ins is None or self._has_test_client():
            return self._sender
        return stand_ins.get(self) or stand_ins.setdefault(self, self._sender.without_client())

    def _has_test_client(self) -> bool:
        """Returns whether the tests have provided the client: it is a mock or a fake without brokers, or it names a test's broker."""
        if self._client is None:
            return False
        brokers = getattr(self._client, "_brokers", None)
        return not isinstance(brokers, Brokers) or not _test_broker.addresses.isdisjoint(brokers.addresses)
