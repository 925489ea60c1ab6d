"""Enqueues that share a batch, from threads, coroutines, greenlets and signal handlers."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import TIMEOUT, run_python, wait
from relay import Relay

from hqueue_sdk import Client, Error, ErrorCode
from hqueue_sdk.tasks import Tasks

pytestmark = pytest.mark.usefixtures("patient")

PRELUDE = """
import itertools, queue, signal, sys, hqueue_sdk.tasks
tasks = hqueue_sdk.tasks.Tasks("q", client=hqueue_sdk.Client(sys.argv[1]))
note = tasks.task(name="note")(lambda n: None)
"""


@pytest.fixture
def relay(broker):
    with contextlib.closing(Relay(broker.address)) as relay:
        yield relay


def define(client):
    tasks = Tasks("q", client=client)
    return tasks, tasks.task(name="note")(lambda n: None)


def stored(queue):
    return {(message.partition, message.id): message.json()["n"] for message in queue.scan()}


def together(*enqueues):
    async def main():
        return await asyncio.gather(*enqueues, return_exceptions=True)

    return asyncio.run(main())


def test_threads_share_a_batch_that_one_of_them_sends(relay, queue, monkeypatch):
    for name in ("_loans.STALE_SECONDS", "_put.CHECK_SECONDS", "tasks._destination.TURN_SECONDS"):
        monkeypatch.setattr(f"hqueue_sdk.{name}", TIMEOUT)
    tasks, note = define(Client(relay.address))
    note.enqueue("first")
    batches = tasks._sender.destination
    monkeypatch.delattr("hqueue_sdk._loop.Loop.post")
    relay.stalled = b"held"
    with ThreadPoolExecutor(9) as pool:
        pool.submit(note.enqueue, "held")
        wait(lambda: relay.held)
        receipts = pool.map(note.enqueue, range(8))
        wait(lambda: len(batches._waiting) == 8)
        relay.resume()
    jobs = stored(queue)
    assert [jobs[receipt.partition, receipt.id] for receipt in receipts] == list(range(8))
    assert sum(pipe.methods.count("publish") for pipe in relay.pipes) == 3
    with monkeypatch.context() as patch:
        patch.delattr("hqueue_sdk._decode.reply")
        receipt = note.enqueue("alone")
    assert stored(queue)[receipt.partition, receipt.id] == "alone"


def test_coroutines_share_a_batch_and_need_no_executor(relay, queue, monkeypatch):
    monkeypatch.delattr("asyncio.BaseEventLoop.run_in_executor")
    tasks, note = define(Client(relay.address))
    receipts = together(*map(note.aenqueue, range(50)))
    assert stored(queue) == {(receipt.partition, receipt.id): n for n, receipt in enumerate(receipts)}
    assert sum(pipe.methods.count("publish") for pipe in relay.pipes) == 1
    together(note.using(name="later", delay=3600).aenqueue(0))
    assert together(tasks.acancel("later")) == [True]


def test_a_job_that_the_broker_refuses_fails_alone(client, queue):
    _, note = define(client)
    crowded = note.using(headers={str(n): "" for n in range(2000)})
    results = together(note.aenqueue(0), crowded.aenqueue(1), note.aenqueue(2), note.aenqueue("x" * 5_000_000), note.aenqueue(4))
    assert sorted(stored(queue).values()) == [0, 2, 4]
    assert [(error.code, error.maybe_stored) for error in results[1::2]] == [(ErrorCode.TOO_LARGE, False)] * 2


def test_a_cancelled_enqueue_is_not_sent_later(relay, queue):
    async def main():
        enqueues = [asyncio.ensure_future(note.aenqueue(n)) for n in range(2)]
        await asyncio.to_thread(wait, lambda: relay.held)
        enqueues[0].cancel()
        await asyncio.wait(enqueues[:1])
        relay.resume()
        await enqueues[1]

    _, note = define(Client(relay.address))
    relay.stalled = b"getQueueLocations"
    asyncio.run(main())
    assert list(stored(queue).values()) == [1]


def test_a_job_that_is_cancelled_behind_a_call_leaves_its_batch(relay, queue):
    async def main():
        held = asyncio.ensure_future(enqueue("held"))
        await asyncio.to_thread(wait, lambda: relay.held)
        first, cancelled, last = (asyncio.ensure_future(enqueue(n)) for n in range(3))
        await asyncio.to_thread(wait, lambda: len(tasks._sender.destination.publisher._callers) == 4)
        cancelled.cancel()
        await asyncio.wait([cancelled])
        relay.resume()
        return await asyncio.gather(held, first, last)

    tasks, note = define(Client(relay.address))
    enqueue = note.using(key="k").aenqueue
    relay.stalled = b"held"
    places = [(receipt.partition, receipt.id) for receipt in asyncio.run(main())]
    assert list(stored(queue).items()) == list(zip(places, ["held", 0, 2], strict=True))


def test_named_jobs_continue_alone_when_one_of_their_group_is_cancelled(relay, queue, monkeypatch):
    async def main():
        held, cancelled, *others = (asyncio.ensure_future(note.using(name=name, delay=3600).aenqueue(0)) for name in names)
        await asyncio.to_thread(wait, lambda: relay.held and named._group and len(named._group._jobs) == 3)
        cancelled.cancel()
        await asyncio.gather(*others)
        relay.resume()
        await held

    monkeypatch.setattr("hqueue_sdk.tasks._named_jobs.TURN_SECONDS", TIMEOUT)
    names = ["held", "cancelled", "a", "b"]
    tasks, note = define(Client(relay.address))
    named = tasks._sender._named
    relay.stalled = b"held"
    asyncio.run(main())
    assert [tasks.cancel(name) for name in names] == [True, False, True, True]


def test_a_call_whose_jobs_have_timed_out_does_not_hold_up_its_partition(relay, queue):
    tasks = Tasks("q", client=Client(relay.address, timeout=3600), retry_for=1)
    enqueue = tasks.task(name="note")(lambda n: None).using(key="k").aenqueue
    relay.stalled = b"held"
    wait(lambda: together(enqueue("held"))[0].maybe_stored)
    wait(lambda: not isinstance(together(enqueue("next"))[0], Error))
    assert "next" in stored(queue).values()


@pytest.mark.parametrize("where", ["_place", "_stored", "_count_or_create"])
def test_a_task_of_the_publisher_that_dies_fails_its_jobs(client, queue, monkeypatch, where):
    _, note = define(client)
    with monkeypatch.context() as patch:
        patch.setattr(f"hqueue_sdk.tasks._job_publisher.JobPublisher.{where}", lambda *_: 1 / 0)
        with pytest.raises(Error, match="ZeroDivisionError") as raised:
            note.enqueue("first")
    assert raised.value.maybe_stored == bool(stored(queue))
    receipt = note.enqueue("second")
    assert stored(queue)[receipt.partition, receipt.id] == "second"


def test_jobs_without_a_key_pass_over_an_owner_while_its_reply_is_late(relay, queue):
    def choices():
        return {routes.choose_partition() for _ in range(2)}

    tasks, note = define(Client(relay.address))
    routes = tasks._sender.destination._routes
    relay.stalled = b"held"
    with ThreadPoolExecutor() as pool:
        pool.submit(note.enqueue, "held")
        wait(lambda: relay.held)
        routes._names[1] = "another"
        wait(lambda: choices() == {1})
        relay.resume()
    assert choices() == {0, 1}


def test_greenlets(broker, queue):
    code = """
jobs = [gevent.spawn(note.enqueue, n) for n in range(20)]
jobs.append(gevent.spawn(tasks.enqueue_many, map(note.job, range(20, 1500))))
gevent.joinall(jobs, raise_error=True)
"""
    run_python("import gevent.monkey; gevent.monkey.patch_all()" + PRELUDE + code, broker.url)
    assert sorted(stored(queue).values()) == list(range(1500))


INTERRUPTED = """
from hqueue_sdk.tasks import _destination, _entry
_destination.TURN_SECONDS = 0.001

def report(n, receipt):
    print(n, receipt.partition, *receipt.id)

def handle(*_):
    if sys.argv[2] == "raises":
        raise KeyboardInterrupt
    report(f"handler-{line}", note.enqueue(f"handler-{line}"))

def interrupt(frame, event, argument):
    if frame.f_code.co_filename.endswith(("_destination.py", "_entry.py", "_publish_call.py", "_put.py")):
        if event == "line" and next(lines) == line:
            signal.raise_signal(signal.SIGUSR1)
        return interrupt

signal.signal(signal.SIGUSR1, handle)
note.enqueue("first")
for line in itertools.count():
    # This stands for another thread, whose job the interrupted one takes along.
    other = _entry.Entry(note.job(f"other-{line}")._request)
    woken = queue.SimpleQueue()
    caller = _entry.Caller([other])
    caller.wake = lambda woken=woken: woken.put(None)
    tasks._sender.destination._waiting.append(caller)
    lines = itertools.count()
    try:
        sys.settrace(interrupt)
        report(f"own-{line}", note.enqueue(f"own-{line}"))
    except KeyboardInterrupt:
        pass
    sys.settrace(None)
    report(f"after-{line}", note.enqueue(f"after-{line}"))
    woken.get()
    while other.outcome is None:
        woken.get()
    report(f"other-{line}", other.result())
    if next(lines) <= line:
        break
"""


@pytest.mark.parametrize("handler", ["enqueues", "raises"])
def test_a_signal_at_any_line_loses_and_repeats_no_job(broker, queue, handler):
    done = run_python(PRELUDE + INTERRUPTED, broker.url, handler)
    jobs = stored(queue)
    receipts = set(done.stdout.splitlines())
    assert len(receipts) > 100 and receipts <= {f"{n} {partition} {at[0]} {at[1]}" for (partition, at), n in jobs.items()}
    assert len(set(jobs.values())) == len(jobs)
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("size", [1, 1_100_000])
def test_jobs_without_a_key_use_every_partition_whatever_their_size(broker, size):
    note = Tasks("spread", client=Client(broker.address)).task(name="note")(lambda n: None)
    note.enqueue("first")
    assert {note.enqueue("x" * size).partition for _ in range(12)} == {0, 1, 2, 3}
