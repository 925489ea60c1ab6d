"""A producer tells the application about every message that it does not store, and no call waits forever."""

import time

import pytest
from application import Application, Launch
from parts import needs
from support import Broker, frozen, wait

REFUSED = ["raise", "WRONG_STATE"]
TIMED_OUT = ["raise", "CLIENT"]


@pytest.fixture
def app(broker: Broker, launch: Launch) -> Application:
    """An application whose producer has a buffer of 64 KiB, and has stored one message in `orders`."""
    broker.create_queue("orders")
    app = launch(broker.url)
    for call in ("producer orders 65536", "send first", "flush"):
        app.call(call)
    return app


def test_a_flush_fails_for_unreported_failures(broker: Broker, app: Application) -> None:
    broker.run("disable", "orders")
    app.call("send refused", "sender")
    assert app.attempt("flush") == REFUSED
    broker.run("enable", "orders")
    app.call("send stored")
    app.call("flush")
    assert [row["value"] for row in broker.rows("scan", "orders")] == ["first", "stored"]


@needs("flush-per-caller")
def test_a_flush_fails_for_reported_failures_of_its_caller(broker: Broker, app: Application) -> None:
    broker.run("disable", "orders")
    for caller in ("a", "b"):
        app.call(f"send from-{caller}", caller)
    assert app.attempt("flush", "bystander") == REFUSED
    broker.run("enable", "orders")
    for caller in ("a", "c"):
        app.call("send stored", caller)
    app.call("flush", "c")
    for caller in ("a", "b"):
        assert app.attempt("flush", caller) == REFUSED
        app.call("flush", caller)


@pytest.mark.parametrize("is_reported", [False, pytest.param(True, marks=needs("flush-per-caller"))], ids=["unreported", "reported"])
def test_a_flush_that_times_out_forgets_no_failure(broker: Broker, app: Application, is_reported: bool) -> None:
    broker.run("disable", "orders")
    app.call("send refused")
    app.wait_for("error", "refused")
    if is_reported:
        assert app.attempt("flush", "bystander") == REFUSED
    broker.run("enable", "orders")
    with frozen(broker):
        app.call("send slow")
        assert app.attempt("flush 200") == TIMED_OUT
    assert app.attempt("flush") == REFUSED
    app.wait_for("ok", "slow")


def test_drops_are_logged_at_a_limited_rate_and_all_are_counted(broker: Broker, app: Application) -> None:
    broker.run("disable", "orders")
    started = time.monotonic()
    for n in range(20):
        app.call(f"send {n}")
        app.wait_for("error", str(n))
    wait("the first line", lambda: app.logged("dropped", "orders", "disabled"))
    app.wait_for("callback", "WRONG_STATE")
    assert len(app.logged_drops()) <= 1 + (time.monotonic() - started) / 10
    assert app.attempt("close") == REFUSED
    assert sum(app.finish().logged_drops()) == 20


def test_a_send_that_times_out_on_a_full_buffer_is_not_stored(broker: Broker, app: Application) -> None:
    values = [f"{n}-{'x' * 20_000}" for n in range(8)]
    with frozen(broker):
        outcomes = [app.attempt(f"send {value} 100") for value in values]
    app.attempt("flush")
    # An SDK may report the timeout from the call, or as the outcome of the message.
    accepted = [value for value, outcome in zip(values, outcomes, strict=True) if outcome != TIMED_OUT]
    wait("all outcomes", lambda: {*accepted} <= {*app.values("ok"), *app.values("error")})
    stored = [row["value"] for row in broker.rows("scan", "orders")][1:]
    assert stored == [value for value in accepted if value not in app.values("error")]
    assert 1 <= len(stored) <= 4


def test_a_close_that_times_out_fails_and_logs_what_is_left(broker: Broker, app: Application) -> None:
    with frozen(broker):
        for value in "abc":
            app.call(f"send {value}")
        assert app.attempt("close 200") == TIMED_OUT
        app.wait_for("error", *"abc")
        assert sum(app.finish().logged_drops()) == 3


@needs("exit-flush")
def test_an_exit_stores_unsent_messages_or_logs_them(broker: Broker, app: Application) -> None:
    with frozen(broker):
        for n in range(10):
            app.call(f"send {n}")
        app.process.stdin.close()
        # The process reaches its exit while the messages are still unsent.
        time.sleep(0.5)
    app.finish(status=None)
    # A message that was in flight can be both stored and logged.
    assert len(broker.rows("scan", "orders")[1:]) + sum(app.logged_drops()) >= 10


@needs("exit-flush")
def test_an_exit_without_a_broker_ends_and_logs_the_unsent_messages(broker: Broker, app: Application) -> None:
    broker.kill()
    for value in "abc":
        app.call(f"send {value}")
    assert sum(app.finish(status=None).logged_drops()) == 3
