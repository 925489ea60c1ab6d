"""The queues of one client share connections, but not their failures."""

import asyncio
import contextlib
import signal
import threading
import uuid
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from helpers import TIMEOUT, run_python, values, wait
from relay import Relay

import hqueue_sdk
from hqueue_sdk import BrokerError, Client, ErrorCode, Message, State
from hqueue_sdk._decode import VOID
from hqueue_sdk._identity import UnverifiedError
from hqueue_sdk._runtime import block_on
from hqueue_sdk._target import Target
from hqueue_sdk.testing import Broker

pytestmark = pytest.mark.usefixtures("patient")


class Service:
    """A producer and a subscriber for each of several queues."""

    def __init__(self, client: Client, count: int = 5) -> None:
        self.received: set[str] = set()
        self.unblocked = threading.Event()
        self.queues = [client.ensure_queue(f"q{n}", partitions=1, ttl=3600) for n in range(count)]
        self.producers = [queue.producer() for queue in self.queues]
        self.subscribers = [queue.subscribe("s", self._listen, start="earliest") for queue in self.queues]

    def _listen(self, message: Message) -> None:
        self.received.add(message.text())
        if message.value == b"block":
            self.unblocked.wait(TIMEOUT)

    def check(self, numbers: Iterable[int] = (), padding: int = 0) -> None:
        """Passes a message through each of these queues, or through all."""
        sent = {n: uuid.uuid4().hex + "." * padding for n in numbers or range(len(self.queues))}
        for delivery in [self.producers[n].send("t", value) for n, value in sent.items()]:
            delivery.result(TIMEOUT)
        wait(lambda: self.received.issuperset(sent.values()))


@pytest.fixture
def relay(hqueue_broker: Broker) -> Iterator[Relay]:
    with contextlib.closing(Relay(hqueue_broker.address)) as relay:
        yield relay


@pytest.fixture
def client(relay: Relay) -> Iterator[Client]:
    with hqueue_sdk.connect(relay.address) as client:
        yield client
        relay.resume()
    wait(lambda: not any(pipe.is_open for pipe in relay.pipes))


def test_one_queue_shares_nothing(client: Client, relay: Relay) -> None:
    Service(client, 1).check()
    client.queue("q0").producer().send("t", "a second producer").result(TIMEOUT)
    assert relay.carrying("reorderReplies") == relay.carrying("openChannels") == []


def test_many_queues_need_few_connections_also_after_a_restart(client: Client, relay: Relay, hqueue_broker: Broker) -> None:
    service = Service(client, 16)
    service.check()
    service.check(padding=100_000)
    assert [len(relay.carrying(method)) for method in ("publishMany", "attach", "openChannels")] == [1, 1, 1]
    hqueue_broker.kill()
    hqueue_broker.start()
    service.check()
    assert sum(pipe.is_open for pipe in relay.pipes) <= 5
    assert [len(list(queue.scan())) for queue in service.queues] == [3] * 16


def test_a_subscriber_that_stops_or_blocks_or_loses_its_queue_leaves_the_others(client: Client, relay: Relay, hqueue_broker: Broker) -> None:
    service = Service(client)
    service.subscribers[1].close()
    service.producers[2].send("t", "block")
    wait(lambda: "block" in service.received)
    hqueue_broker.run("disable", "q3")
    hqueue_broker.run("drop", "q3", "--yes")
    wait(lambda: service.subscribers[3].state is State.CONNECTING)
    service.producers[3].send("t", "lost")
    with pytest.raises(BrokerError):
        service.producers[3].flush()
    service.check([0, 4])
    service.unblocked.set()
    hqueue_broker.create_queue("q3")
    service.check([2, 3, 4])
    assert service.subscribers[2].last_error is service.subscribers[4].last_error is None
    assert len(relay.carrying("publishMany")) == 1


def test_a_failed_attach_retires_the_connection_unless_the_queue_is_missing(client: Client, relay: Relay) -> None:
    service = Service(client, 2)
    for queue, options, connections in (("missing", {}, 1), ("q0", {"ordering": "sideways"}, 2)):
        with pytest.raises(BrokerError):
            client.queue(queue).subscribe("bad", print, options=options)
        client.queue("q0").subscribe(f"after-{queue}", print)
        assert len(relay.carrying("openChannels")) == connections
    service.check()
    assert service.subscribers[1].last_error is None


def test_replies_overtake_that_of_a_stalled_queue(client: Client, relay: Relay) -> None:
    relay.stalled = b"stalled"
    service = Service(client)
    stalled = service.producers[0].send("t", "stalled")
    wait(lambda: relay.held)
    service.check([1, 2, 3, 4])
    assert not stalled.done()
    relay.resume()
    assert [stalled.result(TIMEOUT).id] == [message.id for message in service.queues[0].scan()]
    assert len(relay.carrying("publishMany")) == len(relay.carrying("attach")) == 1
    assert len(relay.carrying("reorderReplies")) == len(relay.carrying("openChannels")) == 1


def test_a_call_that_times_out_or_is_cancelled_fails_alone(client: Client, relay: Relay) -> None:
    service, relay.stalled = Service(client, 3), b"stalled"
    patient = service.producers[0].send("t", "stalled")
    service.producers[1].send("t", "stalled")
    wait(lambda: len(relay.held) == 2)
    with pytest.raises(hqueue_sdk.TimedOutError):
        service.producers[1].close(timeout=0)
    client._brokers.timeout = 0.2
    hasty = service.producers[2].send("t", "stalled")
    wait(lambda: len(relay.carrying("publishMany")) > 1)
    client._brokers.timeout = TIMEOUT
    first = relay.carrying("publishMany")[0]
    assert first.is_open
    relay.resume()
    assert patient.result(TIMEOUT).id and hasty.result(TIMEOUT).id
    assert [values(queue.scan()) for queue in service.queues] == [["stalled"]] * 3
    wait(lambda: not first.is_open)


def test_a_full_connection_is_joined_by_another(client: Client, relay: Relay) -> None:
    relay.limit, relay.stalled = 2, b"stalled"
    service = Service(client)
    for producer in service.producers[:2]:
        producer.send("t", "stalled")
    wait(lambda: len(relay.held) == 2)
    service.check([3, 4])
    assert len(relay.carrying("publishMany")) == len(relay.carrying("openChannels")) == 2


def test_silent_connections_are_replaced(client: Client, relay: Relay) -> None:
    service = Service(client)
    [calls], [streams] = relay.carrying("reorderReplies"), relay.carrying("openChannels")
    calls.is_silent = streams.is_silent = True
    client._brokers.timeout = 2 * TIMEOUT
    wait(lambda: not streams.is_open)
    service.check()
    wait(lambda: not calls.is_open)


def test_queues_share_a_learned_address_only_within_their_cluster(broker: Broker, relay: Relay) -> None:
    async def ping_for_each(client: Client) -> list[type]:
        known, _ = await client._brokers.locate("q")
        identities = [known._replace(queue="missing"), known, known._replace(queue="other"), known._replace(cluster="another")]
        calls = (client._brokers.call("ping", VOID, target=Target(relay.address, each), may_share=True) for each in identities)
        return [type(each) for each in await asyncio.gather(*calls, return_exceptions=True)]

    with hqueue_sdk.connect(broker.url) as client:
        assert block_on(ping_for_each(client))[1:] == [type(None), type(None), UnverifiedError]
    assert len(relay.carrying("reorderReplies")) == 1


def test_shared_connections_follow_the_token_file(hqueue_broker: Broker, tmp_path: Path) -> None:
    directory, token = str(tmp_path / "security"), tmp_path / "token"
    admin = hqueue_broker.run("auth", "init", directory, "--host", "127.0.0.1")
    token.write_text(hqueue_broker.run("auth", "add", directory, "shop", "--grant", "produce:q*", "--grant", "consume:q*"))
    with Broker("standalone", "--security", directory) as broker:
        with hqueue_sdk.connect(broker.url, tls_ca=f"{directory}/ca.pem", token=admin) as client:
            for name in ("q0", "q1", "q2", "q3", "q4", "private"):
                client.ensure_queue(name, partitions=1, ttl=3600)
        with hqueue_sdk.connect(broker.url, tls_ca=f"{directory}/ca.pem", token_file=token) as client:
            service = Service(client)
            token.write_text(broker.run("auth", "rotate", directory, "shop"))
            broker.process.send_signal(signal.SIGHUP)
            wait(lambda: all(each.last_error for each in service.subscribers))
            service.check()
            with pytest.raises(BrokerError) as refused:
                client.queue("private").producer()
            assert refused.value.code is ErrorCode.FORBIDDEN
            token.write_text(admin)
            assert client.queue("private").subscribe("s", print).state is State.ACTIVE
            service.check()


FORKING = """
import os, queue, sys, hqueue_sdk
hqueue_sdk._silence.SILENCE_SECONDS = 3600
with hqueue_sdk.connect(sys.argv[1]) as client:
    queues = [client.ensure_queue(name, partitions=1, ttl=3600) for name in "abc"]
    producers = [each.producer() for each in queues]

    def subscribe(name):
        received = queue.SimpleQueue()
        return received, [each.subscribe(name, received.put, topics=[name], start="earliest") for each in queues]

    def check(name, received, subscribers):
        for producer in producers:
            producer.send(name, name).result()
        print(*(received.get(timeout=30).text() for _ in queues), *{each.last_error for each in subscribers}, flush=True)

    parents = subscribe("parent")
    if os.fork() == 0:
        check("child", *subscribe("child"))
    else:
        os.wait()
        check("parent", *parents)
"""


def test_a_forked_child_opens_its_own_shared_connections(relay: Relay) -> None:
    assert run_python(FORKING, relay.address).stdout.splitlines() == ["child child child None", "parent parent parent None"]
    assert len(relay.carrying("reorderReplies")) == len(relay.carrying("openChannels")) == 2
