"""An address that a broker names may lead elsewhere from where the client is."""

import socket

import pytest
from application import Launch
from cluster import share_queue
from parts import needs
from proxy import Proxy
from support import Broker, Join, Load, Own, Start, wait

CHECKS = {"identify"}
PUTS = {"publish", "publishMany"}


class Network:
    """Two brokers that share `q`. A client is given a proxy to the first, and learns of a proxy to the second."""

    def __init__(self, join: Join, own: Own) -> None:
        self.first, self.second = join(), join()
        self.owners = share_queue(self.first, self.second, partitions=2)
        self.configured, self.learned = own(Proxy(self.first.address)), own(Proxy(self.second.address))
        self.advertise(self.first, self.configured.address)
        self.advertise(self.second, self.learned.address)

    def advertise(self, broker: Broker, address: str) -> None:
        """Changes the address for clients only, so the brokers still reach each other."""
        for proxy in (self.configured, self.learned):
            proxy.in_replies[broker.address] = address

    def put_at(self, owner: Broker, value: str) -> None:
        owner.put(value, flags=["--partition", str(self.owners.index(owner.address))])


@pytest.fixture
def network(join: Join, own: Own) -> Network:
    return Network(join, own)


@pytest.fixture
def foreign(broker: Broker) -> Broker:
    """Another installation, which has a queue of the same name."""
    broker.create_queue("q", 2)
    return broker


def produce(load: Load) -> None:
    values = load.send(4)
    wait("the results", lambda: {*values} <= {*load.producer.values("ok")} or load.producer.said("error"))
    assert load.producer.said("error") == []


def produce_until_called(load: Load, proxy: Proxy, methods: set[str]) -> None:
    def is_called() -> set[str]:
        produce(load)
        return proxy.methods(proxy.target) & methods

    wait(f"a call of {methods}", is_called)
    for _ in range(5):
        produce(load)


@needs("direct-puts")
def test_a_producer_checks_every_connection_to_an_owner(network: Network, foreign: Broker, start: Start) -> None:
    load = Load(start(network.configured.url, "produce", "q"))
    produce_until_called(load, network.learned, PUTS)
    network.learned.redirect(foreign.address)
    produce_until_called(load, network.learned, CHECKS | PUTS)
    load.producer.finish()
    assert network.learned.methods(foreign.address) <= CHECKS | {"ping"}
    load.check_stored(network.first)


@needs("direct-puts")
def test_another_installation_without_the_queue_fails_no_message(network: Network, broker: Broker, start: Start) -> None:
    network.learned.redirect(broker.address)
    load = Load(start(network.configured.url, "produce", "q"))
    produce_until_called(load, network.learned, CHECKS | PUTS)
    load.producer.finish()
    load.check_stored(network.first)


def test_a_consumer_checks_every_connection_to_an_owner(network: Network, foreign: Broker, launch: Launch) -> None:
    foreign.put("foreign")
    app = launch(network.configured.url)
    app.call("subscribe q s start=earliest")
    app.wait_for_state("ACTIVE")
    network.learned.redirect(foreign.address)
    wait("a check", lambda: network.learned.methods(foreign.address))
    wait("the address in the log", lambda: app.logged(network.learned.address))
    network.put_at(network.second, "far")
    network.put_at(network.first, "near")
    app.wait_for("done", "near")
    assert app.call("state s")[0] == "CONNECTING"

    network.learned.target = network.second.address
    app.wait_for("done", "far")
    app.wait_for_state("ACTIVE")
    assert network.learned.methods(foreign.address) <= CHECKS | {"ping"}
    assert app.values("done") == ["near", "far"]


def test_the_identity_is_remembered_while_the_configured_broker_is_down(network: Network, foreign: Broker, launch: Launch) -> None:
    app = launch(network.configured.url)
    app.call("subscribe q s start=earliest")
    app.wait_for_state("ACTIVE")
    network.first.kill()
    network.learned.redirect(foreign.address)
    wait("a check", lambda: network.learned.methods(foreign.address))
    network.learned.target = network.second.address
    network.put_at(network.second, "after")
    app.wait_for("done", "after")
    assert network.learned.methods(foreign.address) <= CHECKS | {"ping"}


def test_a_configured_address_is_trusted_and_renews_the_identity(network: Network, foreign: Broker, launch: Launch) -> None:
    network.advertise(foreign, network.configured.address)
    network.configured.redirect(foreign.address)
    app = launch(network.configured.url)
    app.call("subscribe q s start=earliest")
    app.wait_for_state("ACTIVE")
    network.configured.redirect(network.first.address)
    app.wait_for("done", *network.first.put_to_each(2, "{}"))


def test_a_wildcard_address_is_never_dialed(network: Network, start: Start, launch: Launch) -> None:
    # A connection to 0.0.0.0 would arrive at the proxy.
    network.advertise(network.second, network.learned.address.replace("127.0.0.1", "0.0.0.0"))
    app = launch(network.configured.url)
    app.call("subscribe q s start=earliest")
    load = Load(start(network.configured.url, "produce", "q"))
    for _ in range(30):
        produce(load)
    app.wait_for("done")
    assert app.call("state s")[0] == "CONNECTING"
    assert network.learned.accepted == 0


def test_a_consumer_returns_to_an_owner_through_the_address_that_reached_it(network: Network, launch: Launch) -> None:
    with socket.socket() as unreachable:
        unreachable.bind(("127.0.0.1", 0))
        network.advertise(network.first, f"127.0.0.1:{unreachable.getsockname()[1]}")
        app = launch(network.configured.url)
        app.call("subscribe q s start=earliest")
        app.wait_for_state("ACTIVE")
        network.configured.cut()
        network.put_at(network.first, "after")
        app.wait_for("done", "after")
