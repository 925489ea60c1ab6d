"""What is particular to Python. sdk/conformance has the rules that all SDKs share."""

import ctypes
import sys
import threading
import time
from datetime import timedelta

import pytest
from helpers import TIMEOUT, add_subscriber, dead_letters, fill, run_python, subscription, values, wait

import hqueue_sdk
from hqueue_sdk._runtime import block_on
from hqueue_sdk.testing import Broker


def test_topics_partitions_and_start(queue):
    queue.put("a", "too early", partition=1)
    seen = []
    with queue.subscribe("s", seen.append, topics="a", partitions=[1], start="latest"):
        for topic, value, partition in [("a", "other partition", 0), ("b", "other topic", 1), ("a", "wanted", 1)]:
            queue.put(topic, value, partition=partition)
        wait(lambda: seen)
    assert values(seen) == ["wanted"]


class Unprintable(Exception):
    def __str__(self):
        raise ValueError


def raising(error):
    def listener(_):
        raise error

    return listener


class Awaitable:
    def __await__(self):
        yield


@pytest.mark.parametrize(
    ("listener", "reason"),
    [
        (lambda _: sys.exit(3), "SystemExit: 3"),
        (raising(StopIteration()), "StopIteration"),
        (raising(Unprintable()), "Unprintable"),
        (raising(ValueError("\ud800" + "é" * 2_000_000)), "ValueError: ?éé"),
        (lambda _: Awaitable(), "use hqueue_sdk.aio"),
    ],
    ids=["exit", "stop-iteration", "unprintable", "huge", "awaitable"],
)
def test_odd_failures_are_not_acknowledged(broker, queue, caplog, listener, reason):
    # pytest-xdist cannot report a log that holds a lone surrogate.
    caplog.set_level("ERROR", "hqueue_sdk")
    add_subscriber(broker)
    queue.put("t", "v")
    with queue.subscribe("s", listener):
        wait(lambda: reason in (subscription(broker)["last_error"] or ""))
    assert subscription(broker)["delivered"] == 0


def test_an_async_listener_is_refused(queue):
    async def listener(_):
        pass

    for subscribe in (queue.subscribe, queue.subscribe_batch):
        with pytest.raises(TypeError, match="aio"):
            subscribe("s", listener)


@pytest.mark.parametrize("error", [hqueue_sdk.Reject("bad"), hqueue_sdk.FailedAt(99, hqueue_sdk.Reject("bad"))])
def test_a_batch_without_a_valid_index_loses_no_innocent_message(broker, queue, error):
    add_subscriber(broker)
    fill(queue, 4)
    consumed = []

    def listener(messages):
        if "2" in values(messages):
            raise error if len(messages) > 1 else hqueue_sdk.Reject("bad")
        consumed.extend(values(messages))
        messages.clear()

    with queue.subscribe_batch("s", listener):
        wait(lambda: "3" in consumed)
    assert consumed == ["0", "1", "3"]
    assert dead_letters(broker) == ["2"]


def test_concurrency_is_a_limit(queue):
    fill(queue, 20, partition=0)
    fill(queue, 20, partition=1)
    threads = []
    with queue.subscribe("s", lambda _: threads.append(threading.current_thread()), start="earliest", concurrency=1):
        wait(lambda: len(threads) == 40)
    [thread] = set(threads)
    wait(lambda: not thread.is_alive())


def test_the_io_thread_starts_no_worker(broker, client, monkeypatch):
    broker.create_queue("wide", 8)
    queue, starts, start = client.queue("wide"), [], threading.Thread.start
    for partition in range(8):
        queue.put("t", "v", partition=partition)
    monkeypatch.setattr(threading.Thread, "start", lambda thread: (starts.append((threading.current_thread().name, thread)), start(thread)))
    together = threading.Barrier(9, timeout=TIMEOUT)
    with queue.subscribe_batch(name="s", listener=lambda _: together.wait(), start="earliest", concurrency=8):
        together.wait()
    workers = [(starter, thread) for starter, thread in starts if thread.name.startswith("hqueue-s-")]
    assert len(workers) == 8
    assert all(starter.startswith("hqueue-s-") for starter, _ in workers[1:]) and workers[0][0] == threading.current_thread().name
    wait(lambda: not any(thread.is_alive() for _, thread in workers))


@pytest.mark.parametrize("method", ["stop", "close"])
def test_a_listener_can_end_its_subscriber(broker, queue, method):
    subscriber = queue.subscribe("s", lambda _: getattr(subscriber, method)(), drain_timeout=10 * TIMEOUT)
    queue.put("t", "v")
    subscriber.run()
    assert subscription(broker)["lag_messages"] == 0


def test_a_hung_listener_delays_closing_only_until_the_timeout(broker, queue):
    started, release = threading.Event(), threading.Event()
    queue.put("t", "v")
    with queue.subscribe("s", lambda _: (started.set(), release.wait()), start="earliest", drain_timeout=0.2):
        assert started.wait(TIMEOUT)
    assert subscription(broker)["lag_messages"] == 1
    release.set()


FORKING_LISTENER = """
import multiprocessing, signal, sys, time, hqueue_sdk

inherited = signal.pthread_sigmask(signal.SIG_BLOCK, ())

def listener(_):
    while signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        time.sleep(0.01)
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(30,))
    child.start()
    child.terminate()
    child.join()
    print(child.exitcode, signal.pthread_sigmask(signal.SIG_BLOCK, ()) ^ inherited)
    subscriber.stop()

subscriber = hqueue_sdk.connect(sys.argv[1]).queue("q").subscribe("s", listener, start="earliest")
subscriber.run()
"""


def test_a_child_forked_during_run_can_be_terminated(broker, queue):
    queue.put("t", "v")
    assert run_python(FORKING_LISTENER, broker.url).stdout == "-15 set()\n"


def test_listeners_that_close_the_client_do_not_wait_for_each_other(client: hqueue_sdk.Client, queue: hqueue_sdk.Queue) -> None:
    everyone = threading.Barrier(3, timeout=TIMEOUT)
    subscribers = [queue.subscribe(name, lambda _: (everyone.wait(), client.close()), drain_timeout=2 * TIMEOUT) for name in "ab"]
    queue.put("t", "v")
    everyone.wait()
    wait(lambda: all(each.state is hqueue_sdk.State.STOPPED for each in subscribers))


def test_a_stop_during_start_up_ends_the_next_run(client: hqueue_sdk.Client, queue: hqueue_sdk.Queue) -> None:
    client.stop()
    late = queue.subscribe("s", print)
    threading.Thread(target=client.run, daemon=True).start()
    wait(lambda: late.state is hqueue_sdk.State.STOPPED)


def test_closing_drains_a_subscriber_that_starts_meanwhile(client: hqueue_sdk.Client, queue: hqueue_sdk.Queue) -> None:
    def listener(_: hqueue_sdk.Message) -> None:
        started.set()
        wait(lambda: subscribers[0].state is hqueue_sdk.State.STOPPING)
        subscribers.append(queue.subscribe("late", print))

    started = threading.Event()
    subscribers = [queue.subscribe("s", listener)]
    queue.put("t", "v")
    assert started.wait(TIMEOUT)
    client.close()
    assert [each.state.name for each in subscribers] == ["STOPPED", "STOPPED"]


def test_subscribe_takes_every_option(queue: hqueue_sdk.Queue) -> None:
    def stored(name: str) -> dict[str, str]:
        return dict(block_on(queue._brokers.subscription("q", name)).options)

    with queue.subscribe("a", print, options={"ordering": "key", "max-attempts": 5, "call-timeout": timedelta(minutes=2), "connections": 3}):
        every = stored("a")
    assert [every[name] for name in ("ordering", "max-attempts", "call-timeout", "connections")] == ["key", "5", "2m", "3"]
    with queue.subscribe("b", print, options=every):
        assert stored("b") == every
    with pytest.raises(hqueue_sdk.BrokerError, match="odering"):
        queue.subscribe("c", print, options={"odering": "key"})
    with pytest.raises(TypeError, match="linger"):
        queue.subscribe("c", print, options={"linger": None})


@pytest.mark.parametrize("retry_after", ["6", float("nan"), float("inf")])
def test_an_invalid_retry_time_is_named(retry_after: object) -> None:
    with pytest.raises(ValueError, match="retry_after"):
        hqueue_sdk.Busy("rate limit", retry_after=retry_after)


def test_the_rest_of_a_push_is_given_back_after_a_native_call_has_held_the_gil(broker: Broker, queue: hqueue_sdk.Queue) -> None:
    def listen(message: hqueue_sdk.Message) -> None:
        seen.append((message.text(), time.monotonic()))
        if message.text() == "native":
            # This is just over 3 heartbeat intervals.
            ctypes.PyDLL(None).usleep(3_100_000)

    seen: list[tuple[str, float]] = []
    add_subscriber(broker, "--max-attempts", "1")
    # The broker sends batches only to a listener that has been fast.
    fill(queue, 200)
    with queue.subscribe("s", listen):
        wait(lambda: len(seen) == 200)
        broker.run("put", "q", "--topic", "t", "--partition", "0", "native", "behind")
        assert dead_letters(broker) == []
    [(first, first_started), (second, second_started)] = seen[200:]
    assert (first, second) == ("native", "behind")
    # The worker waits for at least one more interval.
    assert second_started - first_started > 4
