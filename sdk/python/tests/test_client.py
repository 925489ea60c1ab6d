import pickle
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
from helpers import freeze, run_python, values, wait

import hqueue_sdk
from hqueue_sdk import BrokerError, ErrorCode, Message, NetworkError


def test_a_message_comes_back_as_it_was_put(queue):
    receipt = queue.put(b"\xfft", bytearray(b'{"a": 1}'), key=b"\xfek", headers={"größe": "x", "raw": b"\0"}, partition=1)
    queue.put("bare", b"", partition=1)
    full, bare = queue.scan()
    assert (full.partition, full.id, full.json()) == (1, receipt.id, {"a": 1})
    assert full.headers == {"größe": b"x", "raw": b"\0", "hq-key": b"\xfek"}
    assert (bare.topic, bare.key, bare.value, bare.headers, bare.attempt) == ("bare", None, b"", {}, 1)
    queue.put(full.topic, "copy", key=full.key)
    assert [message.headers["hq-key"] for message in queue.scan(topics=b"\xfft")] == [b"\xfek"] * 2
    assert [(each.id, each.headers) for each in pickle.loads(pickle.dumps([full, bare]))] == [(full.id, full.headers), (bare.id, {})]


def test_a_message_can_be_constructed_for_a_test():
    message = Message("t", "é", key="k")
    assert (message.topic, message.value, message.key, message.attempt) == ("t", "é".encode(), "k", 1)


def test_delays(broker, queue):
    queue.put("t", "soon", delay=timedelta(milliseconds=100))
    late = queue.put("t", "late", deliver_at=datetime.now(UTC) + timedelta(hours=1))
    assert late.id is None and late.handle in broker.run("delayed", "list", "q")
    wait(lambda: values(queue.scan()) == ["soon"])


@pytest.mark.parametrize("method", ["put", "send"])
def test_bad_arguments_store_nothing_and_break_nothing(queue, method):
    with queue.producer() as producer:
        put = queue.put if method == "put" else producer.send
        for topic, value, more in [
            ("", "v", {}),
            ("t" * 256, "v", {}),
            ("t", 5, {}),
            ("t", None, {}),
            ("t", bytes(16 << 20), {}),
            ("t", "v", {"key": 0}),
            ("t", "v", {"headers": {b"name": "v"}}),
            ("t", "v", {"partition": -1}),
            ("t", "v", {"partition": 1 << 20}),
            ("t", "v", {"partition": 0.5}),
        ]:
            with pytest.raises((TypeError, ValueError)):
                put(topic, value, **more)
        put("t", "good")
    assert values(queue.scan()) == ["good"]


def test_bad_put_options_are_named(queue):
    for name, value in [("idempotency_key", ""), ("delay", "5s"), ("deliver_at", 1.5)]:
        with pytest.raises((TypeError, ValueError), match=name.replace("_", ".")):
            queue.put("t", "v", **{name: value})


@pytest.mark.parametrize("url", ["zk://127.0.0.1:2181", "127.0.0.1", "127.0.0.1:0", "http://127.0.0.1:1", "127.0.0.1:1,"])
def test_a_bad_url_is_refused(url):
    with pytest.raises(ValueError, match="HOST:PORT"):
        hqueue_sdk.connect(url)


def test_a_bad_token_is_not_shown(monkeypatch):
    with pytest.raises(ValueError) as invalid:
        hqueue_sdk.connect(tls=True, token="token = hq_secret")
    monkeypatch.setenv("HQUEUE_TOKEN_FILE", "hq_secret")
    with pytest.raises(ValueError) as unreadable:
        hqueue_sdk.connect(tls=True)
    assert "hq_secret" not in f"{invalid.value} {unreadable.value}"


def test_errors_say_what_a_retry_can_do(broker):
    def error_of(queue):
        with pytest.raises(hqueue_sdk.Error) as raised:
            client.queue(queue).put("t", "v")
        error = pickle.loads(pickle.dumps(raised.value))
        return type(error), getattr(error, "code", None), error.retryable, error.maybe_stored

    with hqueue_sdk.connect(broker.url) as client:
        assert error_of("missing") == (BrokerError, ErrorCode.NOT_FOUND, False, False)
        freeze(broker)
        with hqueue_sdk.connect(broker.url, timeout=3) as client:
            assert error_of("q") == (NetworkError, None, True, True)
            broker.kill()
            assert error_of("q") == (NetworkError, None, True, False)
    assert error_of("q") == (hqueue_sdk.ClosedError, None, False, False)


@pytest.mark.parametrize(("code", "harmless_reasons"), [(ErrorCode.OFFLINE, [1, 2, 5]), (ErrorCode.BUSY, [3, 5]), (ErrorCode.FAILED, [5])])
def test_only_some_reasons_say_that_nothing_was_stored(code, harmless_reasons):
    assert [reason for reason in (None, 1, 2, 3, 5, 99) if not BrokerError("", code, reason).maybe_stored] == harmless_reasons


def test_an_idempotent_put_outlasts_a_restart(broker, queue):
    broker.kill()
    with ThreadPoolExecutor() as pool:
        put = pool.submit(queue.put, "t", "v", idempotency_key="i")
        broker.start()
        assert not put.result().duplicate
    assert queue.put("t", "v", idempotency_key="i").duplicate


@pytest.mark.parametrize(
    ("reply", "error", "text"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n", NetworkError, "not from an HQueue broker"),
        (b"\0\0\0\x0f\x80\x01\0\x02" + bytes(8) + b"\x0c\0\0", NetworkError, "invalid frame"),
        # Thrift's UNKNOWN_METHOD.
        (b"\0\0\0\x14\x80\x01\0\x03" + bytes(8) + b"\x08\0\x02\0\0\0\x01\0", hqueue_sdk.UnsupportedError, "too old"),
    ],
)
def test_a_server_that_is_not_a_current_broker(reply, error, text):
    def serve():
        with server.accept()[0], server.accept()[0] as stream:
            while stream.recv(4096):
                stream.sendall(reply)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        with hqueue_sdk.connect(f"127.0.0.1:{server.getsockname()[1]}") as client, pytest.raises(error, match=text):
            client.queue("q").subscribe("s", print)


def test_threads_share_a_client_and_a_producer(queue):
    def work(key):
        for n in range(500):
            producer.send("t", str(n), key=key)
        queue.put("single", key)

    keys = list("abcdefgh")
    with queue.producer(buffer_bytes=10_000) as producer, ThreadPoolExecutor(len(keys)) as pool:
        list(pool.map(work, keys))
    assert sorted(values(queue.scan(topics="single"))) == keys
    stored = list(queue.scan(topics="t"))
    for key in keys:
        assert [int(message.value) for message in stored if message.key == key] == list(range(500))


FORK = """
import gc, os, sys, threading, hqueue_sdk

with hqueue_sdk.connect(sys.argv[1]) as client:
    queue, done = client.queue("q"), threading.Event()
    subscriber = queue.subscribe("s", lambda message: message.value == b"last" and done.set())
    producer = queue.producer()
    for child in range(3):
        for n in range(200):
            producer.send("t", f"parent {child} {n}", partition=0)
        if os.fork() == 0:
            gc.collect()
            queue.put("t", f"put {child}")
            producer.send("t", f"sent {child}", partition=0)
            sys.exit()
    for _ in range(3):
        assert os.wait()[1] == 0
    producer.send("t", "last", partition=0)
    assert done.wait(30)
"""


def test_forked_children_use_the_client_without_disturbing_the_parent(broker, queue):
    assert run_python(f"import warnings; warnings.simplefilter('ignore', DeprecationWarning)\n{FORK}", broker.url).stderr == ""
    expected = [f"parent {child} {n}" for child in range(3) for n in range(200)]
    expected += [f"{how} {child}" for how in ("put", "sent") for child in range(3)]
    assert sorted(values(queue.scan())) == sorted([*expected, "last"])


WITHOUT_EXTENSION = """
import sys
sys.modules["thrift.protocol.fastbinary"] = None
import hqueue_sdk

queue = hqueue_sdk.connect(sys.argv[1]).queue("q")
queue.put("t", b"\\xff", key="k")
print([(message.value, message.key) for message in queue.scan()])
"""


def test_thrift_without_its_c_extension(broker):
    done = run_python(WITHOUT_EXTENSION, broker.url)
    assert (done.stdout, done.stderr) == ("[(b'\\xff', 'k')]\n", "")
