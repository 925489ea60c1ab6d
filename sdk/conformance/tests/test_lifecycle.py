"""An application's start, health checks, idle periods and shutdown."""

import signal
import time

from application import Launch
from parts import needs
from proxy import Proxy
from support import TIMEOUT, Broker, Own, Start, most_at_once, wait


def test_a_queue_is_created_once_and_its_lag_can_be_read(broker: Broker, launch: Launch) -> None:
    app = launch(broker.url)
    app.send(f"{caller} create q 3" for caller in "abcd")
    wait("all outcomes", lambda: len(app.lines) >= 4)
    assert sorted(app.values("return")) == [*"abcd"]
    app.call("create q 5")
    assert broker.rows("describe", "q")[0]["partitions"] == 3

    assert app.attempt("lag q s") == ["raise", "NOT_FOUND"]
    broker.add_subscriber()
    broker.put_to_each(3, "{}")
    wait("the backlog", lambda: app.call("lag q s") == ["3"])
    app.call("subscribe q s")
    wait("no lag", lambda: app.call("lag q s") == ["0"])


def test_a_consumer_waits_out_an_outage_and_a_disabled_or_missing_queue(broker: Broker, launch: Launch) -> None:
    def check_recovery(value: str) -> None:
        broker.put(value)
        app.wait_for("done", value)
        app.wait_for_state("ACTIVE")

    broker.create_queue("q")
    app = launch(broker.url)
    app.call("subscribe q s start=earliest")
    app.wait_for_state("ACTIVE", "-")
    broker.run("disable", "q")
    broker.kill()
    app.wait_for_state("CONNECTING", "CLIENT")
    app.wait_for("callback", "CLIENT")
    broker.start()
    wait("an answer from the broker", lambda: app.call("state s") != ["CONNECTING", "CLIENT"])
    broker.run("enable", "q")
    check_recovery("enabled")

    broker.drop_queue()
    app.wait_for_state("CONNECTING", "NOT_FOUND")
    app.wait_for("callback", "NOT_FOUND")
    broker.create_queue("q")
    check_recovery("created")
    assert not any("REFUSED" in words for words in app.said("return"))


def test_calls_succeed_after_a_load_balancer_has_forgotten_their_connections(broker: Broker, own: Own, start: Start, launch: Launch) -> None:
    broker.create_queue("q")
    broker.add_subscriber()
    proxy = own(Proxy(broker.address))
    putter, producer, app = start(proxy.url, "put", "q"), start(proxy.url, "produce", "q"), launch(proxy.url)
    for adapter in (putter, producer):
        adapter.send(["t - before"])
        adapter.wait_for("ok", "before")
    app.call("lag q s")
    # A connection is trusted for two seconds.
    time.sleep(2.5)
    proxy.forget()
    forgotten_at = time.monotonic()
    putter.send(["t - put"])
    producer.send(["t - produced"])
    app.call("lag q s")
    assert putter.finish().values("ok") == ["before", "put"]
    assert producer.finish().values("ok") == ["before", "produced"]
    assert time.monotonic() - forgotten_at < 29, "a client has waited for its call timeout of 30 s"
    assert sorted(broker.values()) == ["before", "before", "produced", "put"]


def test_sigterm_drains_all_subscribers_together_and_starts_no_further_message(broker: Broker, launch: Launch) -> None:
    app = launch(broker.url)
    for queue in "ab":
        broker.create_queue(queue)
        app.call(f"subscribe {queue} of-{queue} start=earliest")
    app.send(["runner run"])
    # The broker sends large batches only to a listener that has been fast.
    for queue in "ab":
        broker.run("put", queue, "--topic", "t", *(f"{queue}{n}" for n in range(200)))
    app.wait_for("done", "a199", "b199")
    for queue in "ab":
        broker.run("put", queue, "--topic", "t", f"{queue}-quick", *(f"{queue}{n}/sleep3000" for n in range(5)))
    app.wait_for("begin", "a0/sleep3000", "b0/sleep3000")
    app.process.send_signal(signal.SIGTERM)
    app.process.wait(TIMEOUT)
    app.finish(status=None)

    assert sorted(app.values("done")) == sorted(app.values("begin"))
    for queue in "ab":
        unfinished = {f"{queue}{n}/sleep3000" for n in range(5)} - {*app.values("done")}
        assert len(unfinished) >= 3
        [subscription] = broker.rows("status", queue)[0]["subscriptions"]
        assert subscription["lag_messages"] == len(unfinished)


@needs("shared-limit")
def test_a_backlog_does_not_starve_another_subscriber(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q", 4)
    broker.create_queue("quiet")
    # This is more work than two threads can do before the wait below times out.
    for partition in range(4):
        broker.put(*(f"{partition}-{n}/sleep200" for n in range(300)), flags=["--partition", str(partition)])
    app = launch(broker.url, 2)
    app.call("subscribe q s start=earliest")
    app.call("subscribe quiet other")
    app.wait_for("done")
    broker.run("put", "quiet", "--topic", "t", "urgent")
    app.wait_for("done", "urgent")
    assert most_at_once(app) <= 2
