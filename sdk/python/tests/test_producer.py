import signal
import sys
import time
from concurrent import futures

import pytest
from helpers import TIMEOUT, freeze, run_python, values

import hqueue_sdk
from hqueue_sdk import ErrorCode
from hqueue_sdk.testing import Broker


def test_many_large_batches_keep_their_order_and_receipts(queue):
    with queue.producer() as producer:
        deliveries = [producer.send("t", f"{n:2000}", key=str(n % 7), headers={"n": str(n)}) for n in range(6000)]
    stored = {(message.partition, message.id): message for message in queue.scan()}
    receipts = [delivery.result() for delivery in deliveries]
    assert [int(stored[receipt.partition, receipt.id].headers["n"]) for receipt in receipts] == list(range(6000))
    for key in map(str, range(7)):
        assert [int(message.value) for message in stored.values() if message.key == key] == list(range(int(key), 6000, 7))


def test_messages_without_keys_use_every_partition(queue):
    with queue.producer() as producer:
        assert {producer.send("t", "v").result().partition for _ in range(50)} == {0, 1}


def test_the_key_header_selects_the_partition(queue):
    with queue.producer() as producer:
        partitions = {producer.send("t", "v", headers={"hq-key": "a"}).result().partition for _ in range(20)}
    assert partitions == {queue.put("t", "v", key="a").partition}


def test_keys_follow_added_partitions(broker, queue):
    with queue.producer() as producer:
        broker.run("alter", "q", "--partitions", "13", "--yes")
        producer.send("t", "v").result()
        assert producer.send("t", "v", key="foobar").result().partition == queue.put("t", "v", key="foobar").partition


def test_an_idle_producer_accepts_keys_while_the_broker_is_frozen(broker, queue, monkeypatch):
    monkeypatch.setattr("hqueue_sdk._routes._RECOUNT_TIMEOUT_SECONDS", 0.1)
    with queue.producer() as producer:
        freeze(broker)
        time.sleep(1.1)
        producer.send("t", "v", key="a")
        broker.process.send_signal(signal.SIGCONT)
    assert values(queue.scan()) == ["v"]


def test_a_refused_message_fails_alone_and_flush_reports_it_once(queue):
    producer = queue.producer()
    _, large, _ = (producer.send("t", value, partition=0) for value in ("before", bytes(5 << 20), "after"))
    with pytest.raises(hqueue_sdk.BrokerError) as raised:
        producer.flush()
    assert (raised.value.code, raised.value.retryable, raised.value.maybe_stored) == (ErrorCode.TOO_LARGE, False, False)
    with pytest.raises(hqueue_sdk.BrokerError):
        large.result()
    producer.close()
    assert values(queue.scan()) == ["before", "after"]
    with pytest.raises(hqueue_sdk.ClosedError):
        producer.send("t", "v")


def test_messages_over_a_small_limit_fail_without_their_batch():
    sent = ["x" * 2000 if n in (7, 8, 50, 99) else str(n) for n in range(100)]
    with Broker("standalone", "--max-message-bytes", "1000") as broker, hqueue_sdk.connect(broker.url) as client:
        broker.create_queue("q", 1)
        producer = client.queue("q").producer()
        freeze(broker)
        deliveries = [producer.send("t", value) for value in sent]
        broker.process.send_signal(signal.SIGCONT)
        with pytest.raises(hqueue_sdk.BrokerError):
            producer.flush()
        stored = list(client.queue("q").scan())
    assert values(stored) == [value for value in sent if value.isdigit()]
    assert [deliveries[int(message.value)].result().id for message in stored] == [message.id for message in stored]
    with pytest.raises(hqueue_sdk.BrokerError) as raised:
        deliveries[50].result()
    assert (raised.value.code, raised.value.maybe_stored) == (ErrorCode.TOO_LARGE, False)


def test_send_waits_while_the_buffer_is_full(broker, queue):
    with queue.producer(buffer_bytes=1000) as producer, futures.ThreadPoolExecutor() as pool:
        freeze(broker)
        first = producer.send("t", bytes(1000))
        second = pool.submit(producer.send, "t", "v")
        is_blocked = not futures.wait([second], 0.3).done and not first.done()
        broker.process.send_signal(signal.SIGCONT)
        assert is_blocked
        assert second.result(TIMEOUT).result(TIMEOUT).id is not None


def test_a_producer_gives_up_in_time_and_recovers(broker, client, queue):
    impatient = queue.producer(retry_for=0.3)
    broker.kill()
    impatient.send("t", "lost", partition=0)
    with pytest.raises(hqueue_sdk.NetworkError) as raised:
        impatient.flush()
    assert raised.value.retryable
    broker.start()
    impatient.send("t", "stored", partition=0)
    client.close()
    with hqueue_sdk.connect(broker.url) as other:
        assert values(other.queue("q").scan()) == ["stored"]


def test_a_callback_can_send_and_flush_while_the_buffer_is_full(broker, queue):
    with queue.producer(buffer_bytes=1) as producer:
        freeze(broker)
        flushed = futures.Future()
        first = producer.send("t", "first", partition=1)
        first.add_done_callback(lambda _: (producer.send("t", "second", partition=1), flushed.set_result(producer.flush())))
        broker.process.send_signal(signal.SIGCONT)
        flushed.result(TIMEOUT)
        assert values(queue.scan()) == ["first", "second"]


def test_a_callback_that_exits_does_not_end_the_io_thread(broker, queue, caplog):
    with queue.producer() as producer:
        freeze(broker)
        producer.send("t", "v", partition=1).add_done_callback(lambda _: sys.exit(3))
        broker.process.send_signal(signal.SIGCONT)
    assert "SystemExit: 3" in caplog.text
    assert values(queue.scan()) == ["v"]


@pytest.mark.parametrize("how", ["send()", "multiprocessing.get_context('fork').Process(target=send).start()"])
def test_exiting_with_unsent_messages_is_logged(broker, how):
    code = f"""
import multiprocessing, os, pathlib, signal, time, hqueue_sdk
hqueue_sdk._exit._FLUSH_SECONDS = 0.2
producer = hqueue_sdk.connect("{broker.url}").queue("q").producer()
os.kill({broker.process.pid}, signal.SIGSTOP)
while "stopped" not in pathlib.Path("/proc/{broker.process.pid}/status").read_text():
    time.sleep(0.01)
send = lambda: producer.send("t", "v")
{how}
"""
    assert run_python(code).stderr.count("unsent messages") == 1
