"""A program that uses everything that the Python SDK exported at commit 9ad9738. Frozen: do not edit."""

import asyncio
import os
import ssl
import subprocess
import threading
from datetime import datetime, timedelta
from pathlib import Path

import hqueue_sdk as sdk
import pytest
from hqueue_sdk import aio
from hqueue_sdk.testing import Broker

WAIT = 60


def test_values() -> None:
    message = sdk.Message(topic="t", value=b'{"a": 1}', key="k", headers={"h": "v"})
    assert (message.topic, message.key, message.value, message.headers["h"]) == ("t", "k", b'{"a": 1}', b"v")
    assert (message.text(), message.json(), message.partition, message.attempt) == ('{"a": 1}', {"a": 1}, 0, 1)
    position: sdk.Position = sdk.MessageId(timestamp=5, sequence=1).successor()
    assert str(position) == "5:2"
    timestamp, sequence = message.id
    assert (timestamp, sequence) == (message.id.timestamp, message.id.sequence)
    assert list(sdk.Receipt(partition=1, id=None, duplicate=True, handle="h")) == [1, None, True, "h"]


def test_errors() -> None:
    names = "INVALID NOT_FOUND EXISTS WRONG_STATE TOO_LARGE OFFLINE NO_SPACE BUSY FAILED UNAUTHENTICATED FORBIDDEN"
    assert [sdk.ErrorCode[name].value for name in names.split()] == list(range(1, 12))
    errors = [
        sdk.BrokerError(message="m", code=sdk.ErrorCode.OFFLINE, reason=1),
        sdk.NetworkError(message="m", retryable=False, maybe_stored=True),
        *(kind("m") for kind in (sdk.ClosedError, sdk.DamagedError, sdk.UnsupportedError)),
    ]
    assert all(isinstance(error, sdk.Error) for error in errors)
    assert [(error.retryable, error.maybe_stored) for error in errors] == [(True, False), (False, True), *[(False, False)] * 3]
    failure = sdk.FailedAt(index=1, error=errors[0])
    assert (failure.index, failure.error) == (1, errors[0])


def test_producing_and_reading(hqueue_broker: Broker) -> None:
    hqueue_broker.create_queue(name="q", partitions=2)
    client: sdk.Client = sdk.connect(url=hqueue_broker.url, tls=False, timeout=WAIT, connect_timeout=WAIT)
    queue: sdk.Queue = client.queue(name="q")
    assert queue.name == "q"
    first, again = (queue.put(topic="t", value="a", headers={"h": b"v"}, partition=0, idempotency_key="i") for _ in range(2))
    assert (again.partition, again.id, again.duplicate) == (0, first.id, True)
    tomorrow = datetime.now().astimezone() + timedelta(days=1)
    assert queue.put("t", "later", key="k", delay=timedelta(hours=1)).handle
    assert queue.put("t", "later", deliver_at=tomorrow).id is None
    with pytest.raises(sdk.BrokerError) as refused:
        client.queue("missing").put("t", "v", delay=1.5)
    assert refused.value.code is sdk.ErrorCode.NOT_FOUND

    producer: sdk.Producer
    with queue.producer(retry_for=WAIT, buffer_bytes=1 << 20) as producer:
        delivery: sdk.Delivery = producer.send(topic=b"t", value=b"b", key="k", headers={"h": "v"}, partition=0)
        called = threading.Event()
        delivery.add_done_callback(callback=lambda _: called.set())
        producer.flush()
        assert delivery.done() and delivery.result(timeout=WAIT).partition == 0 and called.wait(WAIT)
    producer.close()
    with pytest.raises(sdk.ClosedError):
        producer.send("t", "late")

    scanner: sdk.Scanner
    with queue.scan(start="-10m", stop=tomorrow, topics=["t"], partitions=[0], skip_damaged=True) as scanner:
        assert ([message.text() for message in scanner], scanner.damaged, scanner.expired) == (["a", "b"], 0, 0)
    assert first.id is not None
    scanner = queue.scan(topics="t", partitions={0: first.id.successor()})
    assert next(scanner).key == "k"
    scanner.close()

    puller: sdk.Puller
    with queue.pull(name="p", topics=["t"], partitions=[0], start="earliest", idle_timeout=0.1) as puller:
        assert ([message.text() for message in puller], puller.commit(), puller.name, puller.damaged) == (["a", "b"], True, "p", 0)
    puller.close()
    client.close()


def test_listening(hqueue_broker: Broker) -> None:
    outcomes: list[Exception] = [sdk.Busy(), ValueError("failed"), sdk.Reject("rejected")]
    seen: list[tuple[str, int]] = []
    finished = threading.Event()

    def on_message(message: sdk.Message) -> None:
        seen.append((message.text(), message.attempt))
        if outcomes:
            raise outcomes.pop(0)
        subscriber.stop()

    def on_batch(messages: list[sdk.Message]) -> None:
        if messages[0].text() == "a":
            raise sdk.FailedAt(0, sdk.Reject("rejected in a batch"))
        finished.set()

    hqueue_broker.create_queue("q")
    with sdk.connect(hqueue_broker.address) as client:
        queue = client.queue("q")
        subscriber: sdk.Subscriber = queue.subscribe(
            name="s", listener=on_message, topics=["t"], partitions=[0], start="earliest", concurrency=2, drain_timeout=WAIT
        )
        hqueue_broker.run("put", "q", "--topic", "t", "a", "b")
        subscriber.run()
        subscriber.close()
        assert (subscriber.name, seen) == ("s", [("a", 1), ("a", 1), ("a", 2), ("b", 1)])
        with queue.subscribe_batch("b", on_batch, topics="t", partitions=[0], start=sdk.MessageId(0), concurrency=1, drain_timeout=WAIT):
            assert finished.wait(WAIT)


async def use_asyncio(url: str) -> None:
    client: aio.Client
    async with aio.connect(url=url, tls=False, tls_ca=None, tls_cert=None, tls_key=None, token=None, timeout=WAIT, connect_timeout=WAIT) as client:
        queue: aio.Queue = client.queue(name="q")
        receipt = await queue.put(topic="t", value="a", key="k", headers={}, partition=None, idempotency_key="i", delay=None, deliver_at=None)
        producer: aio.Producer
        async with queue.producer(retry_for=WAIT, buffer_bytes=1 << 20) as producer:
            delivery = await producer.send(topic="t", value="b", key="k", headers={}, partition=0)
            await asyncio.create_task(producer.flush())
            assert (await delivery).partition == receipt.partition
        await (await queue.producer()).close()

        scanner: aio.Scanner
        async with queue.scan(start="earliest", stop=None, topics=["t"], partitions=[0], skip_damaged=False) as scanner:
            assert ([message.text() async for message in scanner], scanner.damaged, scanner.expired) == (["a", "b"], 0, 0)
        await scanner.close()
        puller: aio.Puller
        async with queue.pull(name="p", topics=["t"], partitions=[0], start="earliest", idle_timeout=0.1) as puller:
            assert ([message.text() async for message in puller], await puller.commit(), puller.damaged) == (["a", "b"], True, 0)
        await (await queue.pull(puller.name)).close()

        messages: asyncio.Queue[sdk.Message] = asyncio.Queue()
        subscriber: aio.Subscriber = await queue.subscribe(
            name="s", listener=messages.put, topics=["t"], partitions=[0], start="earliest", concurrency=2, drain_timeout=WAIT
        )
        assert ((await messages.get()).id, subscriber.name, queue.name) == (receipt.id, "s", "q")
        subscriber.stop()
        await subscriber.run()
        await subscriber.close()
        batches: asyncio.Queue[list[sdk.Message]] = asyncio.Queue()
        async with queue.subscribe_batch("b", batches.put_nowait, topics="t", partitions=[0], start="-1h", concurrency=1, drain_timeout=WAIT):
            assert (await batches.get())[0].id == receipt.id
    await (await aio.connect(url)).close()


def test_asyncio(hqueue_broker: Broker) -> None:
    hqueue_broker.create_queue("q")
    asyncio.run(asyncio.wait_for(use_asyncio(hqueue_broker.url), WAIT))


def test_credentials(tmp_path: Path) -> None:
    def auth(command: str, *arguments: str) -> str:
        return subprocess.check_output([os.environ["HQUEUE_BIN"], "auth", command, security, *arguments], text=True).strip()

    security = tmp_path / "security"
    ca, token = security / "ca.pem", auth("init", "--host", "127.0.0.1")
    auth("add", "shop", "--grant", "produce:q")
    auth("cert", "shop", "--kind", "client")
    (tmp_path / "token").write_text(token)
    with Broker("standalone", "--security", str(security)) as broker:
        broker.run("create", "q", "--tls-ca", str(ca), "--token-file", str(tmp_path / "token"))
        broker.kill()
        broker.start()
        assert broker.process is not None and broker.process.poll() is None and (broker.directory / "data").is_dir()
        with sdk.connect(broker.url, tls=True, tls_ca=ca, tls_cert=security / "certs/shop.pem", tls_key=f"{security}/certs/shop.key") as client:
            client.queue("q").put("t", "a")
        with sdk.connect(broker.url, tls=ssl.create_default_context(cafile=ca), token=token) as client:
            assert [message.text() for message in client.queue("q").scan()] == ["a"]
    broker.close()
