"""Named jobs, and delayed jobs of one key, share their calls."""

import time
from datetime import UTC, datetime, timedelta

import pytest
from proxy import Proxy
from service import HOUR, Serve, count_delayed, pending, scripts
from support import Broker, Own, wait

COUNT = 40
FEW = 4
"""Leaves room for a call that finds the queue missing, and for a first chunk that starts early."""


def reminders(options: str = "") -> list[str]:
    return [f"mail job{n} name=n{n} delay={HOUR}{options}" for n in range(COUNT)]


def puts(proxy: Proxy) -> list[str]:
    """Returns the methods of the calls that have published since the last time."""
    methods = [method for _, method in proxy.calls if method.startswith("publish")]
    proxy.calls.clear()
    return methods


@pytest.mark.parametrize("options", ["", " key=acme"], ids=["keyless", "one-key"])
def test_named_jobs_share_a_call(broker: Broker, serve: Serve, proxy: Proxy, options: str) -> None:
    def takes_few_calls() -> bool:
        assert web.many(reminders(options)) == ["return", str(COUNT)]
        return len(puts(proxy)) <= FEW

    web = serve(proxy.url, "mail")
    # A stall can cause repeats.
    wait("a bulk enqueue of few calls", takes_few_calls)
    assert {name: row["key"] for name, row in pending(broker).items()} == {f"n{n}": "acme" if options else f"n{n}" for n in range(COUNT)}


def test_an_iterable_can_cancel_a_job_that_it_has_given(broker: Broker, serve: Serve, language: str) -> None:
    read_ahead = 1 if language in ("rust", "typescript") else 0
    lines = reminders()[:6]
    lines.insert(3 + read_ahead, "cancel n2")
    web = serve(broker.url, "mail")
    assert web.many(lines) == ["return", "6"]
    assert web.said("cancelled") == [["true"]]
    assert set(pending(broker)) == {"n0", "n1", "n3", "n4", "n5"}


def test_concurrent_named_jobs_share_calls(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def shares_a_call() -> bool:
        assert web.together(reminders()) == []
        return "publishNamedMany" in puts(proxy)

    proxy.on_put_reply = lambda: time.sleep(0.02)
    web = serve(proxy.url, "mail")
    wait("a shared call", shares_a_call)
    assert count_delayed(broker) == COUNT


def test_delayed_jobs_of_one_key_share_a_call(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    broker.create_queue("q")
    assert serve(proxy.url, "mail").many(f"mail {n} key=acme delay={HOUR}" for n in range(COUNT)) == ["return", str(COUNT)]
    assert len(puts(proxy)) <= FEW
    assert count_delayed(broker) == COUNT


def test_the_jobs_of_a_name_take_effect_in_order(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    day = 24 * HOUR
    later = [f"mail a name=n0 delay={day}", "mail plain", f"mail b name=n1 delay={day} if-pending=keep", f"report c name=s every={day}"]
    web = serve(proxy.url, "mail", "report")
    assert web.many(reminders() + later) == ["return", str(COUNT + 4)]
    assert web.together(f"mail d name=n{n} delay={day}" for n in range(2, 10)) == []
    midway = (datetime.now(UTC) + timedelta(hours=12)).isoformat()
    moved = {name for name, row in pending(broker).items() if row["deliver_at"] > midway}
    assert moved == {"n0", "s", *(f"n{n}" for n in range(2, 10))}
    assert (count_delayed(broker), scripts(broker)) == (COUNT + 1, ["plain"])


def test_a_job_with_the_name_of_another_task_is_refused_alone(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail", "report")
    assert web.many(reminders()) == ["return", str(COUNT)]
    jobs = [f"report {n} name={name} delay={HOUR}" for n, name in enumerate(["a", "n1", "b"])]
    assert [failure[:2] for failure in web.together(jobs)] == [["1", "EXISTS"]]
    assert {name for name, row in pending(broker).items() if row["topic"] == "report"} == {"a", "b"}
    assert count_delayed(broker) == COUNT + 2


def test_a_lost_reply_repeats_only_the_jobs_that_are_not_due_soon(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    broker.create_queue("q")
    web = serve(proxy.url, "mail")
    proxy.lose_reply_to = b"job20"
    assert web.many(reminders()) == ["return", str(COUNT)]
    assert (count_delayed(broker), proxy.lose_reply_to) == (COUNT, None)

    frames: list[bytes] = []
    proxy.on_put = frames.append
    proxy.lose_reply_to = b"urgent"
    assert web.many([*reminders(), "mail urgent name=soon delay=1"])[0] == "raise"
    assert web.said("failed") == [[str(COUNT), "CLIENT", "maybe"]]
    assert sum(b"urgent" in frame for frame in frames) == 1
    assert wait("the release", lambda: scripts(broker)) == ["urgent"]


def test_a_refused_named_job_is_reported_alone(serve: Serve, own: Own) -> None:
    broker = own(Broker("standalone", "--max-message-bytes", "1024"))
    jobs = reminders(" key=acme")
    jobs[20] = jobs[20].replace("job20", "x" * 2000)
    web = serve(broker.url, "mail")
    assert web.many(jobs)[0] == "raise"
    [taken] = map(int, web.values("taken"))
    failed = {int(index): error for index, *error in web.said("failed")}
    assert (min(failed), [n for n, error in failed.items() if "TOO_LARGE" in error]) == (20, [20])
    assert set(pending(broker)) == {f"n{n}" for n in range(taken) if n not in failed}

    assert [failure[:2] for failure in web.together(jobs)] == [["20", "TOO_LARGE"]]
    assert count_delayed(broker) == COUNT - 1
