"""Where the jobs of one `Tasks` object go: to its broker, to a recording, or to the broker of the running test."""

from .. import _test_broker
from .._blocking import Client
from ._recording import Recorder
from ._request import SetHeaders
from ._sender import Sender


class Outlet:
    def __init__(self, sender: Sender, client: Client | None, set_headers: SetHeaders | None) -> None:
        self.recorder: Recorder | None = None
        self.set_headers = set_headers
        self._sender = sender
        self._addresses = [] if client is None else client._brokers.addresses
        # A client that is created during a test is that test's own choice.
        if client is not None and _test_broker.stand_ins is not None:
            _test_broker.stand_ins[self] = sender

    @property
    def target(self) -> Sender | Recorder:
        return self.recorder or self.sender

    @property
    def sender(self) -> Sender:
        stand_ins: dict[Outlet, Sender] | None = _test_broker.stand_ins
        if stand_ins is None or not _test_broker.addresses.isdisjoint(self._addresses):
            return self._sender
        return stand_ins.get(self) or stand_ins.setdefault(self, self._sender.without_client())
