"""What an enqueue stores, also when replies are lost, and that every SDK can run it."""

import json

import pytest
from proxy import Proxy
from service import HOUR, Serve, Service, pending
from support import ADAPTERS, Broker, Own, wait


def test_the_form_of_a_job(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail,enqueue-only")
    web.enqueue("mail Zoë", "mail second", "mail keyed key=acme header=h=v")
    jobs = {json.loads(row["value"])["script"]: row for row in broker.rows("scan", "q")}
    assert {row["topic"] for row in jobs.values()} == {"mail"}
    assert jobs["keyed"]["headers"] == {"hq-key": "acme", "h": "v"}
    invented = {jobs[name]["headers"]["hq-key"] for name in ("Zoë", "second")}
    assert [key.startswith("hq-any-") for key in invented] == [True, True]
    assert {"partitions = 4", 'ttl = "7d"'} <= {*broker.run("definitions", "q").splitlines()}


def test_a_named_job_is_replaced_kept_and_cancelled(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail")
    assert web.call("cancel trial") == ["false"]
    web.enqueue(f"mail first name=trial delay={HOUR}")
    first = pending(broker)["trial"]
    assert first["key"] == "trial"
    web.enqueue(f"mail kept name=trial delay={2 * HOUR} if-pending=keep")
    assert broker.rows("delayed", "list", "q") == [first]
    web.enqueue(f"mail moved name=trial delay={2 * HOUR}")
    [moved] = broker.rows("delayed", "list", "q")
    assert moved["deliver_at"] > first["deliver_at"]
    web.enqueue(f"mail other name=trial key=acme every={HOUR}")
    assert [web.call(f"cancel {words}") for words in ("trial", "trial", "trial acme")] == [["true"], ["false"], ["true"]]
    assert (pending(broker), broker.values()) == ({}, [])
    web.enqueue("mail now name=trial")
    wait("the release of a name without a time", broker.values)


def test_a_lost_reply_stores_nothing_twice(broker: Broker, serve: Serve, own: Own) -> None:
    def losing_the_reply(call: str, marker: bytes = b"lost") -> str:
        proxy.lose_reply_to = marker
        web.send([call])
        event, *_ = web.outcome()
        assert proxy.lose_reply_to is None
        return event

    broker.create_queue("q")
    proxy = own(Proxy(broker.address))
    proxy.in_replies[broker.address] = proxy.address
    web = serve(proxy.url, "mail")
    assert losing_the_reply("enqueue mail lost") == "return"
    assert len(broker.values()) == 1
    assert losing_the_reply(f"enqueue mail later name=lost delay={HOUR}") == "return"
    assert len(broker.rows("delayed", "list", "q")) == 1
    assert losing_the_reply("cancel lost", b"cancelNamed") == "return"
    assert pending(broker) == {}
    # The release of this job frees its name, so a repeat could store a second one.
    assert losing_the_reply("enqueue mail soon name=lost delay=1") == "raise"
    wait("the release", lambda: len(broker.values()) == 2)


def test_each_sdk_runs_the_jobs_of_every_other(broker: Broker, own: Own, pytestconfig: pytest.Config) -> None:
    languages = pytestconfig.getoption("language") or list(ADAPTERS)
    services = {}
    for language in languages:
        tasks = tuple(each if each == language else f"{each},enqueue-only" for each in languages)
        services[language] = own(Service(language, tasks, {"HQUEUE_CONNECT": broker.url}))
    for language, service in services.items():
        service.work().enqueue(*(f"{each} {language}→{each}" for each in languages))
    for language, service in services.items():
        expected = sorted(f"{each}→{language}" for each in languages)
        service.wait_for("done", *expected)
        assert sorted(service.values("begin")) == expected
    assert "unknown task" not in broker.run("attempts", "q", "tasks")
