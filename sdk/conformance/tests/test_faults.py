import signal
import socket
import subprocess
import time

import pytest
from proxy import Proxy
from support import Broker, Load, key_of, partition_of, wait

ZOOKEEPER = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar"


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


@pytest.fixture
def zookeeper(tmp_path):
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    settings = f"dataDir={tmp_path}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
    (tmp_path / "zoo.cfg").write_text(settings + "tickTime=500\nforceSync=no\n")
    java = ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", ZOOKEEPER]
    with (tmp_path / "log").open("w") as log:
        server = subprocess.Popen([*java, "org.apache.zookeeper.server.ZooKeeperServerMain", tmp_path / "zoo.cfg"], stdout=log, stderr=log)

    def is_serving():
        assert server.poll() is None, (tmp_path / "log").read_text()
        try:
            with socket.create_connection(("127.0.0.1", port), 0.5) as connection:
                connection.sendall(b"srvr")
                return b"Mode:" in connection.makefile("rb").read()
        except OSError:
            return False

    try:
        wait("ZooKeeper", is_serving)
        yield f"127.0.0.1:{port}"
    finally:
        server.kill()
        server.wait()


@pytest.fixture
def join(zookeeper, own):
    """Starts a broker of the cluster."""
    return lambda: own(Broker("broker", "--zookeeper", zookeeper, "--session-timeout", "7s"))


def share_queue(*brokers):
    """Creates `q` with six partitions, and returns their owners."""

    def knows_all(broker):
        return sum(each["state"] == "online" for each in broker.rows("status")[0]["brokers"]) == len(brokers)

    wait("all brokers", lambda: all(map(knows_all, brokers)))
    brokers[0].create_queue("q", 6)
    owners = [line.split()[-1] for line in brokers[0].run("locations", "q").splitlines()][-6:]
    assert set(owners) == {broker.address for broker in brokers}
    return owners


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

    first.process.send_signal(signal.SIGSTOP)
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
