"""Blocking puts on a connection that their thread has borrowed."""

import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import TIMEOUT, freeze, run_python, values, wait
from relay import Relay

import hqueue_sdk
from hqueue_sdk import BrokerError, ErrorCode, NetworkError
from hqueue_sdk.testing import Broker

pytestmark = pytest.mark.usefixtures("patient")


@pytest.fixture(autouse=True)
def never_stale(monkeypatch):
    """A slow machine must not send these puts through the I/O thread."""
    monkeypatch.setattr("hqueue_sdk._loans.STALE_SECONDS", TIMEOUT)


@pytest.fixture
def relay(broker):
    relay = Relay(broker.url.removeprefix("hqueue://"))
    yield relay
    relay.close()


def test_a_put_does_not_need_the_io_thread(queue, monkeypatch):
    queue.put("t", "first", partition=0)
    monkeypatch.setattr("hqueue_sdk._put.CHECK_SECONDS", TIMEOUT)
    with monkeypatch.context() as patch:
        patch.delattr("hqueue_sdk._runtime.block_on")
        assert queue.put("t", "delayed", delay=3600).handle
        patch.delattr("hqueue_sdk._decode.reply")
        assert [queue.put("t", "once", partition=1, idempotency_key="i").duplicate for _ in range(2)] == [False, True]
        receipt = queue.put("t", "second", partition=0)
    assert [(message.text(), message.id) for message in queue.scan(partitions=[0])][1:] == [("second", receipt.id)]


def test_refusals_large_puts_and_other_calls_use_the_same_connection(relay):
    with hqueue_sdk.connect(relay.address) as client:
        queue = client.queue("q")
        for value in ("a", "b" * 4_000_000, "c"):
            queue.put("t", value, partition=0)
            with pytest.raises(BrokerError) as raised:
                client.queue("missing").put("t", "v")
            assert raised.value.code == ErrorCode.NOT_FOUND
            queue.put("t", value, partition=0)
            client.ensure_queue("q", partitions=2, ttl=60)
            queue.put("t", value, partition=0)
        assert len(relay.pipes) == 1
        assert [len(value) for value in values(queue.scan())] == [1] * 3 + [4_000_000] * 3 + [1] * 3
        queue.put("t", "last")
    wait(lambda: not any(pipe.is_open for pipe in relay.pipes))


def test_a_late_reply_is_awaited_and_the_put_is_sent_once(relay):
    with hqueue_sdk.connect(relay.address) as client, ThreadPoolExecutor() as pool:
        queue = client.queue("q")
        queue.put("t", "first", partition=0)
        relay.stalled = b"late"
        put = pool.submit(queue.put, "t", "late", partition=0)
        wait(lambda: relay.held and not client._brokers.loans._all)
        relay.resume()
        assert put.result().id == list(queue.scan())[1].id
        assert values(queue.scan()) == ["first", "late"]


def test_a_restart_between_puts_costs_no_error(broker, queue):
    queue.put("t", "before", partition=0)
    broker.kill()
    broker.start()
    queue.put("t", "after", partition=0)
    assert values(queue.scan()) == ["before", "after"]


@pytest.mark.parametrize("idempotency_key", [None, "i"])
def test_only_an_idempotent_put_is_repeated_if_its_connection_breaks(relay, idempotency_key):
    with hqueue_sdk.connect(relay.address) as client, ThreadPoolExecutor() as pool:
        queue = client.queue("q")
        queue.put("t", "first", partition=0)
        relay.stalled = b"cut"
        put = pool.submit(queue.put, "t", "cut", partition=0, idempotency_key=idempotency_key)
        wait(lambda: relay.held)
        relay.stalled = None
        relay.held[0][0].client.shutdown(socket.SHUT_RDWR)
        assert put.result().duplicate if idempotency_key else put.exception().maybe_stored
        assert values(queue.scan()) == ["first", "cut"]


def test_the_timeout_applies(broker):
    with hqueue_sdk.connect(broker.url) as client:
        client.queue("q").put("t", "first")
        client._brokers.timeout = 0.2
        freeze(broker)
        with pytest.raises(NetworkError, match=r"within 0\.2 s") as raised:
            client.queue("q").put("t", "second")
        assert raised.value.maybe_stored
        broker.process.send_signal(signal.SIGCONT)


def test_a_silent_broker_is_left_for_the_next_one(broker, relay):
    with hqueue_sdk.connect(f"{relay.address},{broker.url.removeprefix('hqueue://')}", timeout=TIMEOUT) as client:
        queue = client.queue("q")
        queue.put("t", "first", partition=0)
        relay.stalled = b"p"
        started = time.monotonic()
        queue.put("t", "second", partition=0, idempotency_key="i")
        assert time.monotonic() - started < TIMEOUT
        assert values(queue.scan()) == ["first", "second"]


def test_puts_over_tls_survive_a_rotated_token(hqueue_broker, tmp_path):
    def put_all():
        for size in sizes:
            queue.put("t", "v" * size)

    sizes = [1, 1, 100_000, 4_000_000, 1]
    directory = str(tmp_path / "security")
    token = tmp_path / "token"
    hqueue_broker.run("auth", "init", directory, "--host", "127.0.0.1")
    token.write_text(hqueue_broker.run("auth", "add", directory, "shop", "--grant", "admin:*", "--grant", "produce:*", "--grant", "consume:*"))
    with (
        Broker("standalone", "--security", directory) as broker,
        hqueue_sdk.connect(broker.url, tls_ca=f"{directory}/ca.pem", token_file=token) as client,
    ):
        queue = client.ensure_queue("q", partitions=1, ttl=3600)
        put_all()
        old_token = token.read_text()
        token.write_text(broker.run("auth", "rotate", directory, "shop"))
        broker.process.send_signal(signal.SIGHUP)
        wait(lambda: not is_accepted(broker, directory, old_token))
        put_all()
        assert [len(value) for value in values(queue.scan())] == 2 * sizes


def is_accepted(broker, directory, token):
    try:
        hqueue_sdk.connect(broker.url, tls_ca=f"{directory}/ca.pem", token=token).close()
    except BrokerError:
        return False
    return True


INTERRUPTED = """
import itertools, signal, sys, hqueue_sdk

client = hqueue_sdk.connect(sys.argv[1])
queue = client.queue("q")
receipts = []

def put(value):
    receipts.append((value, queue.put("t", value, partition=0)))

def handle(*_):
    put(f"handler-{line}")
    if sys.argv[2] == "raises":
        raise TimeoutError

def interrupt(frame, event, argument):
    if "hqueue_sdk" in frame.f_code.co_filename:
        if next(lines) == line:
            signal.raise_signal(signal.SIGUSR1)
        return interrupt

signal.signal(signal.SIGUSR1, handle)
for line in itertools.count():
    put(f"before-{line}")
    lines = itertools.count()
    try:
        sys.settrace(interrupt)
        put(f"interrupted-{line}")
        was_raised = False
    except TimeoutError:
        was_raised = True
    sys.settrace(None)
    if next(lines) <= line:
        break
    assert was_raised == (sys.argv[2] == "raises"), line
client.close()
assert not client._brokers.loans._all
for value, receipt in receipts:
    print(value, receipt.id)
"""


@pytest.mark.parametrize("handler", ["returns", "raises"])
def test_no_put_gets_the_reply_of_one_that_a_signal_has_interrupted(broker, queue, handler):
    done = run_python(INTERRUPTED, broker.url, handler)
    receipts = [tuple(line.split()) for line in done.stdout.splitlines()]
    stored = [(message.text(), str(message.id)) for message in queue.scan()]
    assert len(receipts) > 100 and set(receipts) <= set(stored)
    assert len({value for value, _ in stored}) == len(stored)
    assert "Traceback" not in done.stderr


FORK = """
import os, sys, warnings, hqueue_sdk

warnings.simplefilter("ignore", DeprecationWarning)
queue = hqueue_sdk.connect(sys.argv[1]).queue("q")
queue.put("t", "first")
partition = int(os.fork() == 0)
assert all(queue.put("t", "v", partition=partition).partition == partition for _ in range(100))
assert partition or os.wait()[1] == 0
"""


def test_a_forked_child_does_not_use_its_parents_connection(broker, queue):
    assert run_python(FORK, broker.url).stderr == ""
    assert len(values(queue.scan())) == 201
