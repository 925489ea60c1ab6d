"""Subscribing changes only the settings that the application names."""

import pytest
from application import Launch
from cluster import share_queue
from parts import needs
from support import Broker, Join, frozen, most_at_once, wait


def test_the_first_subscriber_starts_at_the_earliest_message(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q")
    broker.put("early")
    first, second = launch(broker.url), launch(broker.url)
    first.call("subscribe q s")
    second.call("subscribe q other")
    broker.put("late")
    first.wait_for("done", "late")
    second.wait_for("done", "late")
    assert (first.values("done"), second.values("done")) == (["early", "late"], ["late"])


def test_the_filter_of_the_operator_stays(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q", 2)
    broker.add_subscriber("--topic", "t", "--partition", "1")
    app = launch(broker.url)
    app.call("subscribe q s")
    broker.run("put", "q", "--topic", "other", "--partition", "1", "filtered")
    broker.put_to_each(2, "in-{}")
    app.wait_for("done", "in-1")
    broker.wait_until_consumed()
    assert app.values("done") == ["in-1"]


@pytest.mark.parametrize(
    "call", ["subscribe q s topic=other ordering=key", pytest.param("pull q s topic=other", marks=needs("pulling"))], ids=["push", "pull"]
)
def test_the_filter_of_an_earlier_process_is_replaced(broker: Broker, launch: Launch, call: str) -> None:
    broker.create_queue("q")
    earlier, later = launch(broker.url), launch(broker.url)
    earlier.call(call)
    earlier.close()
    wait("no consumer", lambda: not broker.subscription()["endpoints"])
    later.call("subscribe q s")
    broker.put("wanted")
    later.wait_for("done", "wanted")


def test_a_filter_that_skips_waiting_messages_is_logged(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--topic", "t")
    broker.put("waiting")
    app = launch(broker.url)
    app.call("subscribe q s topic=other")
    wait("a warning in the log", lambda: app.logged("skip"))


@needs("pulling")
def test_a_pull_that_would_skip_waiting_messages_is_refused(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--topic", "t")
    broker.put("waiting")
    app = launch(broker.url)
    app.call("pull q s topic=other")
    assert app.attempt("next") == ["raise", "WRONG_STATE"]


def test_the_default_concurrency_follows_the_operator(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q", 24)
    broker.add_subscriber("--connections", "2", "--call-timeout", "10m")
    values = broker.put_to_each(6, "{}/sleep200")
    app = launch(broker.url)
    app.call("subscribe q s")
    app.wait_for("done", *values)
    assert most_at_once(app) <= 2
    # No job ends from here on, so the higher number has to apply while every slot is busy.
    long_jobs = broker.put_to_each(24, "{}/sleep600000")
    wait("both slots are busy", lambda: len(app.values("begin")) == len(values) + 2)
    broker.run("set_subscriber", "q", "s", "--connections", "24")
    app.wait_for("begin", *long_jobs)


def test_a_named_concurrency_overrides_the_operator(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q", 3)
    broker.add_subscriber("--connections", "1", "--call-timeout", "10m")
    app = launch(broker.url)
    app.call("subscribe q s concurrency=3")
    app.wait_for("begin", *broker.put_to_each(3, "{}/sleep600000"))


def test_the_concurrency_holds_over_all_brokers(join: Join, launch: Launch) -> None:
    first, second = join(), join()
    share_queue(first, second)
    app = launch(first.url)
    app.call("subscribe q s start=earliest concurrency=1")
    app.wait_for_state("ACTIVE")
    app.wait_for("done", *first.put_to_each(6, "{}/sleep200"))
    assert most_at_once(app) == 1


def test_a_recreated_queue_is_consumed_from_its_start_with_the_same_options(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q", 4)
    app = launch(broker.url)
    app.call("subscribe q s start=latest ordering=key concurrency=4")
    with frozen(app):
        broker.drop_queue()
        broker.create_queue("q")
        broker.put("first")
    app.wait_for("done", "first")
    # Two messages of one partition run at the same time only if they are ordered by key.
    for key in "ab":
        broker.put(f"{key}/sleep600000", flags=["--key", key])
        app.wait_for("begin", f"{key}/sleep600000")
