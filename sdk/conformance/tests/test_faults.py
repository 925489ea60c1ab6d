import signal
import time

from cluster import share_queue
from proxy import Proxy
from support import Load, freeze, key_of, partition_of, wait


def test_broker_kills_under_load_lose_duplicate_and_reorder_nothing(broker, start):
    broker.create_queue("q", 4)
    broker.add_subscriber()
    listener = start(broker.url, "listen", "q", "s", 4)
    load = Load(start(broker.url, "produce", "q"))
    listener.wait_for("done", *load.send(100))
    for _ in range(3):
        # The first message is stored, so the kill finds later ones on their way.
        first, *_ = load.send(1500)
        load.producer.wait_for("ok", first)
        load.send(1500)
        broker.kill()
        load.send(200)
        broker.start()
    load.producer.finish()
    load.check_stored(broker)
    listener.wait_for("done", *load.values)
    load.check_consumed(listener.finish())


def test_a_batch_whose_reply_is_lost_is_stored_once(broker, start, own):
    broker.create_queue("q")
    proxy = own(Proxy(broker.address))
    load = Load(start(proxy.url, "produce", "q"))
    load.producer.wait_for("ok", *load.send(10))
    proxy.drops_replies = True
    load.send(100)
    wait("a stored batch", lambda: len(broker.rows("scan", "q")) > 10)
    proxy.cut()
    load.send(100)
    load.producer.finish()
    load.check_stored(broker)


def test_a_listener_that_outlasts_its_stream_is_not_overtaken(broker, start, own):
    broker.create_queue("q")
    broker.add_subscriber()
    values = ["a/sleep2000", "b"]
    broker.put(*values)
    proxy = own(Proxy(broker.address))
    listener = start(proxy.url, "listen", "q", "s", 4)
    listener.wait_for("begin")
    listener.wait_for("ready")
    proxy.cut()
    broker.wait_until_consumed()
    events = [line[:2] for line in listener.finish().lines if line[0] in ("begin", "done")]
    assert events[-2:] == [["begin", "b"], ["done", "b"]]
    # Only a listener that has finished before the cut may run again.
    assert events[:2] == [["begin", "a/sleep2000"], ["done", "a/sleep2000"]]


def test_failover_in_a_cluster(join, start):
    first, second, third = join(), join(), join()
    owners = share_queue(second, first, third)
    # The third broker is not configured: the clients have to find it.
    url = f"hqueue://{first.address},{second.address}"
    listener = start(url, "listen", "q", "s", 4)
    load = Load(start(url, "produce", "q"))
    listener.wait_for("done", *load.send(600))

    load.send(600)
    first.kill()
    available = [value for value in load.send(600) if owners[partition_of(key_of(value), 6)] != first.address]
    load.producer.wait_for("ok", *available)
    listener.wait_for("done", *available)

    first.start()
    listener.wait_for("done", *load.send(600))
    third.process.send_signal(signal.SIGTERM)
    load.send(600)
    third.process.wait()
    third.start()
    load.producer.finish()
    listener.wait_for("done", *load.values)
    load.check_stored(second)
    load.check_consumed(listener.finish())


def test_clients_leave_a_frozen_first_broker(join, start):
    second = join()
    second.create_queue("elsewhere")
    first, third = join(), join()
    owners = share_queue(second, first, third)
    url = f"hqueue://{first.address},{second.address},{third.address}"
    putter = start(url, "put", "elsewhere")
    putter.send(["t - before"])
    load = Load(start(url, "produce", "q"))
    load.producer.wait_for("ok", *load.send(100))
    putter.wait_for("ok", "before")

    freeze(first)
    frozen_at = time.monotonic()
    available = [value for value in load.send(100) if owners[partition_of(key_of(value), 6)] != first.address]
    # A put that has reached the frozen broker may fail, since it is not safe to repeat.
    putter.send(["t - uncertain", "t - after"])
    new_putter, scanner = start(url, "put", "elsewhere"), start(url, "scan", "elsewhere")
    assert new_putter.finish(["t - new"]).values("ok") == ["new"]
    assert "before" in scanner.finish().values("message")
    assert "after" in putter.finish().values("ok")
    load.producer.wait_for("ok", *available)
    assert time.monotonic() - frozen_at < 25, "a client has waited for its call timeout of 30 s"

    first.process.send_signal(signal.SIGCONT)
    load.producer.finish()
    load.check_stored(second)
