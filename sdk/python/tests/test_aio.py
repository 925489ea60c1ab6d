import asyncio
import os
import signal

import pytest
from helpers import TIMEOUT, add_subscriber, dead_letters, fill, freeze, subscription, values

import hqueue_sdk
from hqueue_sdk import aio
from hqueue_sdk.testing import Broker


def run(broker, body):
    async def main():
        async with aio.connect(broker.url) as client:
            await asyncio.wait_for(body(client.queue("q")), TIMEOUT)

    asyncio.run(main())


def test_put_produce_scan_and_pull(broker):
    async def body(queue):
        await asyncio.gather(*(queue.put("t", str(n), partition=0) for n in range(100)))
        producer = await queue.producer(buffer_bytes=500)
        deliveries = [await producer.send("t", str(n), partition=1) for n in range(100, 200)]
        ids = [(await delivery).id for delivery in deliveries]
        assert [message.id async for message in queue.scan(partitions=[1])] == ids
        async with queue.pull("s", start="earliest", idle_timeout=0) as messages:
            assert sorted([int(message.value) async for message in messages]) == list(range(200))
            assert await messages.commit()

    run(broker, body)
    assert subscription(broker)["lag_messages"] == 0


def test_listeners_run_concurrently_on_the_callers_loop(broker, queue):
    add_subscriber(broker)
    fill(queue, 3)
    queue.put("t", "other", partition=1)
    seen = []

    async def body(queue):
        loop, other_started = asyncio.get_running_loop(), asyncio.Event()

        async def listener(message):
            assert asyncio.get_running_loop() is loop
            if message.partition == 1:
                return other_started.set()
            await other_started.wait()
            seen.append((message.text(), message.attempt))
            if message.value == b"1":
                raise hqueue_sdk.Reject("no") if message.attempt > 1 else ValueError("once")
            if message.value == b"2":
                await subscriber.close()

        async with queue.subscribe("s", listener) as subscriber:
            await subscriber.run()

    run(broker, body)
    assert seen == [("0", 1), ("1", 1), ("1", 2), ("2", 1)]
    assert dead_letters(broker) == ["1"]


def test_cancelling_a_wait_loses_nothing(broker):
    async def body(queue):
        async with queue.producer() as producer, queue.pull("s") as messages:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(messages), 0.1)
            freeze(broker)
            deliveries = [await producer.send("t", value, key="k") for value in "abc"]
            for waiting in (deliveries[1], producer.flush(), anext(queue.scan())):
                with pytest.raises(asyncio.TimeoutError):
                    await asyncio.wait_for(waiting, 0.1)
            broker.process.send_signal(signal.SIGCONT)
            assert len(await asyncio.gather(*deliveries)) == 3
            assert values([await anext(messages) for _ in range(3)]) == list("abc")

    run(broker, body)


def test_one_signal_ends_every_run(broker):
    async def body(queue):
        before = signal.getsignal(signal.SIGINT)
        subscribers = [await queue.subscribe(name, print) for name in "ab"]
        runs = asyncio.gather(*(subscriber.run() for subscriber in subscribers))
        await asyncio.sleep(0)
        os.kill(os.getpid(), signal.SIGINT)
        await runs
        assert signal.getsignal(signal.SIGINT) is before

    run(broker, body)


def test_cancelling_the_task_that_subscribed_drains(broker, queue):
    queue.put("t", "v")

    async def body(queue):
        async def listener(_):
            task.cancel()
            await asyncio.sleep(0.2)

        async def consume():
            async with queue.subscribe_batch("s", listener, start="earliest") as subscriber:
                await subscriber.run()

        task = asyncio.create_task(consume())
        await asyncio.wait([task])

    run(broker, body)
    assert subscription(broker)["lag_messages"] == 0


def test_a_slow_task_holds_up_nothing_and_learns_of_a_stop(broker: Broker) -> None:
    async def body(queue: aio.Queue) -> None:
        async def listen(message: hqueue_sdk.Message) -> None:
            seen.append(message.text())
            while message.text() == "150" and not hqueue_sdk.current_job().is_stopping:
                await asyncio.sleep(0.01)

        async with queue.subscribe("s", listen, start="earliest", options={"ordering": "none"}):
            while len(seen) < 300:
                await asyncio.sleep(0.01)

    seen: list[str] = []
    broker.run("put", "q", "--topic", "t", "--partition", "0", *map(str, range(300)))
    run(broker, body)
    assert sorted(map(int, seen)) == list(range(300))
    assert subscription(broker)["lag_messages"] == 0


def test_a_task_whose_job_is_given_up_is_cancelled(broker: Broker) -> None:
    async def body(queue: aio.Queue) -> None:
        async def listen(message: hqueue_sdk.Message) -> None:
            started.set()
            try:
                await asyncio.sleep(3600 if message.text() == "hung" else 0)
            finally:
                seen.append((message.text(), hqueue_sdk.current_job().is_abandoned))

        started = asyncio.Event()
        async with queue.subscribe("s", listen, start="earliest", concurrency=1, options={"max-attempts": "1"}):
            await started.wait()
            await asyncio.to_thread(broker.run, "set_subscriber", "q", "s", "--max-run-time", "1s")
            while len(seen) < 2:
                await asyncio.sleep(0.01)

    seen: list[tuple[str, bool]] = []
    broker.run("put", "q", "--topic", "t", "--partition", "0", "hung", "next")
    run(broker, body)
    assert seen == [("hung", True), ("next", False)]
