"""Who learns of a failure, including one of the SDK's own background tasks."""

import asyncio
import gc
import signal
import threading
import weakref

import pytest
from helpers import TIMEOUT, add_subscriber, freeze, values, wait

import hqueue_sdk
from hqueue_sdk import BrokerError, Client, Queue, State, TimedOutError, aio
from hqueue_sdk.testing import Broker

MISSING_PARTITION = 99


def test_each_task_learns_of_its_failure_through_wait_for_and_after_timeouts(broker: Broker) -> None:
    async def relay(producer: aio.Producer, timed_out: asyncio.Queue[None], resumed: asyncio.Event) -> None:
        await asyncio.gather(producer.send("t", "v", partition=MISSING_PARTITION))
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(producer.flush(), 0.05)
        with pytest.raises(TimedOutError):
            await producer.flush(timeout=0)
        timed_out.put_nowait(None)
        await resumed.wait()
        with pytest.raises(BrokerError):
            await asyncio.wait_for(producer.flush(), TIMEOUT)
        await producer.flush()

    async def main() -> None:
        async with aio.connect(broker.url) as client, client.queue("q").producer() as producer:
            freeze(broker)
            timed_out, resumed = asyncio.Queue[None](), asyncio.Event()
            tasks = [asyncio.create_task(relay(producer, timed_out, resumed)) for _ in range(3)]
            for _ in tasks:
                await asyncio.wait_for(timed_out.get(), TIMEOUT)
            broker.process.send_signal(signal.SIGCONT)
            with pytest.raises(BrokerError):
                await producer.flush()
            resumed.set()
            await asyncio.gather(*tasks)

    asyncio.run(main())


def test_a_failure_does_not_keep_its_sender_alive(queue: Queue) -> None:
    async def send() -> weakref.ref[object]:
        with pytest.raises(BrokerError):
            await producer.send("t", "v", partition=MISSING_PARTITION)
        return weakref.ref(asyncio.current_task())

    producer = queue.producer()
    task = asyncio.run(send())
    wait(lambda: gc.collect() >= 0 and task() is None)
    with pytest.raises(BrokerError):
        producer.close()


def test_closing_the_client_reports_a_producer_that_the_application_has_dropped(broker: Broker, client: Client) -> None:
    producer = client.queue("q").producer()
    freeze(broker)
    producer.send("t", "v")
    del producer
    gc.collect()
    with pytest.raises(TimedOutError):
        client.close(timeout=0.1)


@pytest.mark.parametrize("timeout", [-1, "5", float("nan")])
def test_a_bad_timeout_changes_nothing(queue: Queue, timeout: float) -> None:
    with queue.producer() as producer:
        for call in (producer.flush, producer.close, lambda timeout: producer.send("t", "bad", timeout=timeout)):
            with pytest.raises(ValueError, match="timeout"):
                call(timeout)
        producer.send("t", "good")
    assert values(queue.scan()) == ["good"]


def crash(*_: object) -> None:
    raise MemoryError


@pytest.mark.parametrize("where", ["_conclude", "_stored", "dispatch"])
def test_a_producer_task_that_dies_fails_its_messages(queue: Queue, monkeypatch: pytest.MonkeyPatch, where: str) -> None:
    with queue.producer() as producer:
        with monkeypatch.context() as patch:
            patch.setattr(f"hqueue_sdk._publisher.Publisher.{where}", crash)
            producer.send("t", "first", partition=0)
            with pytest.raises(hqueue_sdk.Error, match="MemoryError") as raised:
                producer.flush(TIMEOUT)
        assert raised.value.maybe_stored or values(queue.scan()) == []
        producer.send("t", "second", partition=0)
    assert values(queue.scan())[-1] == "second"


def test_a_subscriber_task_that_dies_makes_run_raise(client: Client, queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    dying, other = queue.subscribe("s", print), queue.subscribe("other", print)
    monkeypatch.setattr(dying._dispatcher, "submit", crash)
    queue.put("t", "v")
    for run in (client.run, dying.run):
        with pytest.raises(hqueue_sdk.Error, match="MemoryError"):
            run()
    assert (dying.state, other.state, queue.lag("s").messages) == (State.STOPPED, State.STOPPED, 1)


def test_a_blocked_error_callback_holds_up_nothing(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    called, release, seen = threading.Event(), threading.Event(), []
    with hqueue_sdk.connect(broker.url, on_error=lambda _: (called.set(), release.wait(2 * TIMEOUT))) as client:
        client.queue("q").subscribe("s", seen.append)
        broker.kill()
        assert called.wait(TIMEOUT)
        wait(lambda: "cannot attach" in caplog.text)
        broker.start()
        client.queue("q").put("t", "v")
        wait(lambda: seen)
    release.set()


def test_a_drain_that_times_out_acknowledges_the_finished_messages(broker: Broker, queue: Queue) -> None:
    add_subscriber(broker)
    broker.run("put", "q", "--topic", "t", "--partition", "0", "quick", "hangs")
    started, release = threading.Event(), threading.Event()
    subscriber = queue.subscribe("s", lambda message: message.value == b"hangs" and (started.set(), release.wait(2 * TIMEOUT)))
    assert started.wait(TIMEOUT)
    subscriber.close(timeout=0.1)
    wait(lambda: queue.lag("s").messages == 1)
    release.set()


def test_an_error_callback_that_sends_does_not_feed_itself(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    def on_error(error: hqueue_sdk.Error) -> None:
        errors.append(error)
        producer.send("t", str(error), partition=MISSING_PARTITION)

    errors: list[hqueue_sdk.Error] = []
    with pytest.raises(BrokerError), hqueue_sdk.connect(broker.url, on_error=on_error) as client:
        producer = client.queue("q").producer()
        for _ in range(10):
            wait(producer.send("t", "v", partition=MISSING_PARTITION).done)
    wait(lambda: len(errors) == caplog.text.count("dropped") > 0)
