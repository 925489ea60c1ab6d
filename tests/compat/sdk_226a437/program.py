"""A program that uses what commit 226a437 added to the Python SDK. Frozen: do not edit."""

import asyncio
import os
import queue as queues
import signal
import subprocess
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import hqueue_sdk as sdk
import pytest
from hqueue_sdk import aio
from hqueue_sdk.testing import Broker

WAIT = 60
EU = {"region": "eu"}


def wait(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def fill(client: sdk.Client) -> sdk.Queue:
    """Only the message `a` has the prefix `order.` and the headers `EU`."""
    queue = client.ensure_queue(name="q", partitions=1, ttl=timedelta(days=1))
    queue.put("order.paid", "a", headers=EU)
    queue.put("order.paid", "b")
    queue.put("other", "c", headers=EU)
    return queue


def test_values() -> None:
    names = ["ACTIVE", "CONNECTING", "REFUSED", "STOPPING", "STOPPED"]
    assert [sdk.State[name].value for name in names] == names
    messages, seconds, exact = sdk.Lag(messages=2, seconds=1.5, exact=True)
    assert (messages, seconds, exact) == (2, 1.5, True)
    error = sdk.TimedOutError("m")
    assert isinstance(error, sdk.Error) and isinstance(error, TimeoutError) and error.retryable
    job: sdk.Job = sdk.current_job()
    assert not job.is_abandoned and not job.is_stopping
    assert sdk.Busy("later", retry_after=1.5).args == ("later",)


def test_filters_and_lag(hqueue_broker: Broker) -> None:
    with sdk.connect(hqueue_broker.url) as client:
        queue = fill(client)
        assert [message.text() for message in queue.scan(topic_prefixes="order.", match=EU)] == ["a"]
        puller = queue.pull("p", topic_prefixes=["order."], match=EU, start="earliest", idle_timeout=0)
        assert [message.text() for message in puller] == ["a"]
        assert puller.commit()
        puller.close(timeout=WAIT)
        lag: sdk.Lag = queue.lag(subscriber="p")
        assert (lag.messages, lag.seconds, lag.exact) == (0, 0, True)


def test_timeouts_and_the_error_callback(hqueue_broker: Broker) -> None:
    errors: queues.Queue[sdk.Error] = queues.Queue()
    client = sdk.connect(hqueue_broker.url, on_error=errors.put)
    producer = client.ensure_queue("q", partitions=1, ttl=3600).producer()
    assert hqueue_broker.process is not None
    hqueue_broker.process.send_signal(signal.SIGSTOP)
    os.waitpid(hqueue_broker.process.pid, os.WUNTRACED)
    delivery = producer.send("t", "slow", timeout=WAIT)
    with pytest.raises(sdk.TimedOutError):
        producer.flush(timeout=0.05)
    hqueue_broker.process.send_signal(signal.SIGCONT)
    assert delivery.result(WAIT).id is not None
    hqueue_broker.run("disable", "q")
    producer.send("t", "refused")
    with pytest.raises(sdk.BrokerError):
        producer.close(timeout=WAIT)
    assert isinstance(errors.get(timeout=WAIT), sdk.BrokerError)
    client.close(timeout=WAIT)


def test_running_a_client(hqueue_broker: Broker) -> None:
    seen: list[tuple[str, int]] = []
    batches: queues.Queue[list[sdk.Message]] = queues.Queue()

    def on_message(message: sdk.Message) -> None:
        seen.append((message.text(), message.attempt))
        if len(seen) == 1:
            raise sdk.Busy(retry_after=timedelta(milliseconds=10))
        wait(lambda: sdk.current_job().is_stopping)

    with sdk.connect(hqueue_broker.url, max_concurrency=4) as client:
        queue = fill(client)
        options: dict[str, str | int | timedelta] = {"ordering": "key", "max-attempts": 3, "retry-min": timedelta(milliseconds=10)}
        subscriber = queue.subscribe("s", on_message, topic_prefixes="order.", match=EU, start="earliest", concurrency=None, options=options)
        queue.subscribe_batch("b", batches.put, topic_prefixes="order.", match=EU, start="earliest", concurrency=None, options=options)
        assert [message.text() for message in batches.get(timeout=WAIT)] == ["a"]
        wait(lambda: len(seen) == 2 and subscriber.state is sdk.State.ACTIVE)
        client.stop()
        client.run()
        assert (seen, subscriber.state, subscriber.last_error) == ([("a", 1), ("a", 1)], sdk.State.STOPPED, None)


async def use_asyncio(url: str) -> None:
    client = await aio.connect(url, token_file=None, max_concurrency=4, on_error=print)
    queue: aio.Queue = await client.ensure_queue(name="q", partitions=1, ttl=3600)
    producer = await queue.producer()
    await producer.send("other", "b", timeout=WAIT)
    await producer.send("order.paid", "a", headers=EU)
    await producer.flush(timeout=WAIT)
    await producer.close(timeout=WAIT)
    assert [message.text() async for message in queue.scan(topic_prefixes="order.", match=EU)] == ["a"]
    async with queue.pull("p", topic_prefixes="order.", match=EU, start="earliest", idle_timeout=0) as puller:
        assert [message.text() async for message in puller] == ["a"]
    assert (await queue.lag(subscriber="p")).messages == 1

    messages: asyncio.Queue[sdk.Message] = asyncio.Queue()
    batches: asyncio.Queue[list[sdk.Message]] = asyncio.Queue()
    subscriber = await queue.subscribe("s", messages.put, topic_prefixes="order.", match=EU, start="earliest", options={"ordering": "none"})
    await queue.subscribe_batch("b", batches.put, topic_prefixes="order.", match=EU, start="earliest", concurrency=None, options=None)
    assert [(await messages.get()).text(), *(message.text() for message in await batches.get())] == ["a", "a"]
    client.stop()
    await client.run()
    assert (subscriber.state, subscriber.last_error) == (sdk.State.STOPPED, None)
    await client.close(timeout=WAIT)


def test_asyncio(hqueue_broker: Broker) -> None:
    asyncio.run(asyncio.wait_for(use_asyncio(hqueue_broker.url), WAIT))


def test_a_token_file(tmp_path: Path) -> None:
    security, token = tmp_path / "security", tmp_path / "token"
    token.write_bytes(subprocess.check_output([os.environ["HQUEUE_BIN"], "auth", "init", security, "--host", "127.0.0.1"]))
    with Broker("standalone", "--security", str(security)) as broker, sdk.connect(broker.url, tls_ca=security / "ca.pem", token_file=token) as client:
        assert [message.text() for message in fill(client).scan()] == ["a", "b", "c"]
