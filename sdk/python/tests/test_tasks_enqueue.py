"""What an enqueue stores, also when replies are lost."""

import asyncio
import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import TIMEOUT, run_python, wait
from relay import Relay

import hqueue_sdk
from hqueue_sdk.tasks import Tasks


@pytest.fixture
def relay(broker):
    with contextlib.closing(Relay(broker.address)) as relay:
        yield relay


def define(client, queue="q", **settings):
    tasks = Tasks(queue, client=client, **settings)
    return tasks, tasks.task(name="greet")(lambda name, greeting="Hello": None)


def losing_a_reply(relay, call):
    relay.stalled = b"lost"
    with ThreadPoolExecutor() as pool:
        result = pool.submit(call)
        wait(lambda: relay.held)
        relay.stalled = None
        pipe, _ = relay.held.pop()
        pipe.client.shutdown(socket.SHUT_RDWR)
        return result.result(TIMEOUT)


def test_the_queue_is_created_and_each_job_has_a_key(client):
    tasks, greet = define(client, "new", partitions=1)
    receipt = greet.enqueue("Zoë")
    greet.using(key="").enqueue(name="b", greeting="Hi")
    greet.using(key="acme", headers={"h": "v"}).enqueue("c")
    first, second, third = tasks.queue.scan()
    assert [first.text(), second.text()] == ['{"name":"Zoë"}', '{"name":"b","greeting":"Hi"}']
    assert len({first.key, second.key} - {None}) == 2
    assert first.key.startswith("hq-any-") and second.key.startswith("hq-any-")
    assert (third.topic, third.key, third.headers["h"]) == ("greet", "acme", b"v")
    assert tasks.queue.explain(receipt).id == first.id


def test_a_named_job_that_may_have_been_released_is_not_repeated(relay):
    _, greet = define(hqueue_sdk.Client(relay.address))
    with pytest.raises(hqueue_sdk.NetworkError) as raised:
        losing_a_reply(relay, lambda: greet.using(name="lost", delay=0).enqueue("a"))
    assert raised.value.maybe_stored
    assert sum(pipe.methods.count("publishNamed") for pipe in relay.pipes) == 1


def test_a_shorter_retry_time_repeats_a_named_job_that_is_due_sooner(relay, queue):
    _, greet = define(hqueue_sdk.Client(relay.address), retry_for=15)
    assert losing_a_reply(relay, lambda: greet.using(name="lost", delay=30).enqueue("a")).replaced


def test_an_async_enqueue_waits_for_a_restart_without_blocking_the_loop(broker, client, queue):
    async def main():
        enqueue = asyncio.ensure_future(greet.aenqueue("a"))
        await asyncio.sleep(0)
        assert not enqueue.done()
        await asyncio.to_thread(broker.start)
        return await enqueue

    _, greet = define(client)
    broker.kill()
    receipt = asyncio.run(main())
    assert [message.id for message in queue.scan()] == [receipt.id]


def test_an_enqueue_gives_up_after_retry_for(broker, monkeypatch):
    _, greet = define(None, retry_for=0)
    monkeypatch.setenv("HQUEUE_CONNECT", broker.url)
    broker.kill()
    with pytest.raises(hqueue_sdk.NetworkError) as raised:
        greet.enqueue("a")
    assert not raised.value.maybe_stored


def test_forked_children_and_their_threads_enqueue(broker, queue, monkeypatch):
    monkeypatch.setenv("HQUEUE_CONNECT", broker.url)
    run_python("""
import os
from concurrent.futures import ThreadPoolExecutor
from hqueue_sdk.tasks import Tasks
count = Tasks("q").task(name="count")(lambda n: None)
count.enqueue(0)
child = os.fork()
with ThreadPoolExecutor(4) as pool:
    list(pool.map(count.enqueue, range(10)))
assert not child or os.waitpid(child, 0)[1] == 0
""")
    assert len({message.key for message in queue.scan()}) == 21
