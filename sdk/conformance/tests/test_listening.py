import signal

import pytest
from support import wait


def attempts(listener):
    return [(words[0], int(words[4])) for words in listener.said("begin")]


def test_every_outcome_affects_only_its_own_message(broker, start, listen):
    broker.create_queue("q")
    broker.add_subscriber("--max-attempts", "3")
    broker.put("a/fail", "b", "c/fail/fail", "d", "e/busy/busy/busy", "f", "g/reject", "h", "i/fail/fail/fail", "j")
    listener = start(broker.url, listen, "q", "s", 4)
    listener.wait_for("done", "j")
    listener.finish()
    assert attempts(listener) == [
        *[("a/fail", 1), ("a/fail", 2), ("b", 1)],
        *[("c/fail/fail", 1), ("c/fail/fail", 2), ("c/fail/fail", 3), ("d", 1)],
        *[("e/busy/busy/busy", 1)] * 4,
        *[("f", 1), ("g/reject", 1), ("h", 1)],
        *[("i/fail/fail/fail", 1), ("i/fail/fail/fail", 2), ("i/fail/fail/fail", 3), ("j", 1)],
    ]
    broker.wait_until_consumed()
    rejected, exhausted = broker.rows("dlq", "list", "q", "s")
    assert rejected["value"] == "g/reject" and "rejected g" in rejected["last_error"]
    assert exhausted["value"] == "i/fail/fail/fail" and "failed i" in exhausted["last_error"]


def test_status_shows_the_reason_of_a_failure(broker, start, listen):
    broker.create_queue("q")
    broker.run("add_subscriber", "q", "s", "--from", "earliest", "--retry-min", "1h", "--retry-max", "1h")
    broker.put("a", "größe/fail", "c")
    listener = start(broker.url, listen, "q", "s", 1)
    wait("the reason", lambda: "failed größe" in (broker.subscription()["last_error"] or ""))
    assert listener.finish().values("done") == ["a"]
    assert broker.subscription()["lag_messages"] == 2


@pytest.mark.parametrize(("ordering", "partitions", "flag"), [("partition", 4, "--partition"), ("key", 1, "--key")])
def test_independent_messages_run_in_parallel(broker, start, ordering, partitions, flag):
    broker.create_queue("q", partitions)
    broker.add_subscriber("--ordering", ordering, "--call-timeout", "10m")
    listener = start(broker.url, "listen", "q", "s", 4)
    for n in range(4):
        broker.put(f"{n}/sleep600000", f"after-{n}", flags=[flag, str(n)])
        listener.wait_for("begin", f"{n}/sleep600000")
    assert len(listener.said("begin")) == 4


def test_subscribing_to_a_missing_queue_fails(broker, start):
    assert start(broker.url, "listen", "missing", "s", 1).finish(status=1).lines == [["fatal", "NOT_FOUND"]]


def test_draining_finishes_the_calls_in_flight_and_repeats_nothing(broker, start, listen):
    broker.create_queue("q")
    values = ["a", "b/sleep1000", *map(str, range(30))]
    broker.put(*values)
    first = start(broker.url, listen, "q", "s", 4)
    first.wait_for("begin", "b/sleep1000")
    first.finish()
    assert first.lines[-1] == ["closed"]
    assert first.values("done") == first.values("begin")
    # The checkpoint must be on disk by now.
    broker.kill()
    broker.start()
    broker.put("last")
    second = start(broker.url, listen, "q", "s", 4)
    second.wait_for("done", "last")
    assert first.values("done") + second.values("done") == [*values, "last"]


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_draining_ends_with_the_broker_down(broker, start, fault):
    broker.create_queue("q")
    broker.put("a/sleep1500")
    listener = start(broker.url, "listen", "q", "s", 4)
    listener.wait_for("begin")
    listener.wait_for("ready")
    broker.process.send_signal(fault)
    assert listener.finish().lines[-2:] == [["done", "a/sleep1500"], ["closed"]]
