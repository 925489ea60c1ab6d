"""What an enqueue stores, also when replies are lost, and that every SDK can run it."""

import hashlib
import json

import pytest
from proxy import Proxy
from service import HOUR, Serve, Service, count_delayed, pending, scripts
from support import ADAPTERS, Broker, Own, partition_of, wait

SEQUENCE_NUMBER = b"\x0a\x00\x08\x00\x00\x00\x00"


def test_the_form_of_a_job(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail,enqueue-only")
    web.enqueue("mail Zoë", "mail second", "mail keyed key=acme header=h=v")
    jobs = {json.loads(row["value"])["script"]: row for row in broker.rows("scan", "q")}
    assert {row["topic"] for row in jobs.values()} == {"mail"}
    assert jobs["keyed"]["headers"] == {"hq-key": "acme", "h": "v"}
    invented = {jobs[name]["headers"]["hq-key"] for name in ("Zoë", "second")}
    assert [key.startswith("hq-any-") for key in invented] == [True, True]
    assert "partitions = 4" in broker.run("definitions", "q").splitlines()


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


def test_a_lost_reply_stores_nothing_twice(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def losing_the_reply(call: str, marker: bytes = b"lost") -> str:
        proxy.lose_reply_to = marker
        web.send([call])
        event, *_ = web.outcome()
        assert proxy.lose_reply_to is None
        return event

    broker.create_queue("q")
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


def test_ordinary_enqueues_are_numbered_and_use_every_partition(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    broker.create_queue("q", 2)
    frames: list[bytes] = []
    proxy.on_put = frames.append
    web = serve(proxy.url, "mail")
    web.enqueue("mail keyed key=acme", *(f"mail alone{n}" for n in range(30)))
    assert {row["partition"] for row in broker.rows("scan", "q") if "alone" in row["value"]} == {0, 1}
    assert web.together(f"mail joined{n}" for n in range(20)) == []
    assert web.many(["mail bulk"]) == ["return", "1"]
    # A broker refuses a request that has both a number and an idempotency key.
    assert {SEQUENCE_NUMBER in frame for frame in frames if b"script" in frame} == {True}
    keys = [row["headers"]["hq-key"] for row in broker.rows("scan", "q")]
    assert len(keys) == len(set(keys)) == 52


def test_an_idempotency_key_makes_one_job_in_any_process(broker: Broker, own: Own, pytestconfig: pytest.Config) -> None:
    languages = pytestconfig.getoption("language") or list(ADAPTERS)
    jobs = ["mail Zoë<&> idempotency=order-é", "mail keyed idempotency=second key=acme header=h=v", f"mail later idempotency=third delay={HOUR}"]
    first, *others = [own(Service(language, ("mail",), {"HQUEUE_CONNECT": broker.url})) for language in [languages[0], *languages]]
    first.enqueue(*jobs)
    for web in others:
        assert [web.call(f"enqueue {job}") for job in jobs] == [["duplicate"]] * 3
        assert web.many(jobs)[0] == "return"
        assert web.attempt("enqueue mail other idempotency=order-é") == ["raise", "INVALID"]
        assert web.attempt("enqueue mail named idempotency=fourth name=n") == ["raise", "CLIENT"]
    derived = "hq-any-" + hashlib.sha256("order-é".encode()).hexdigest()[:32]
    places = sorted((row["headers"]["hq-key"], row["partition"]) for row in broker.rows("scan", "q"))
    assert places == [(key, partition_of(key, 4)) for key in ("acme", derived)]
    assert count_delayed(broker) == 1


def test_enqueues_follow_a_queue_that_is_altered_or_created_again(broker: Broker, serve: Serve) -> None:
    def enqueue_some() -> None:
        values = [f"j{n}" for n in range(8)]
        web.enqueue(*(f"mail {value} key={value}" for value in values), "mail keyless", f"mail later delay={HOUR}")
        assert (sorted(scripts(broker)), count_delayed(broker)) == ([*values, "keyless"], 1)

    def uses_a_new_partition() -> bool:
        web.enqueue("mail moved key=a")
        return any(row["partition"] == partition_of("a", 8) for row in broker.rows("scan", "q"))

    broker.create_queue("q", 8)
    web = serve(broker.url, "mail")
    enqueue_some()
    broker.drop_queue()
    broker.create_queue("q", 1)
    enqueue_some()
    broker.drop_queue()
    enqueue_some()
    broker.run("alter", "q", "--partitions", "8", "--yes")
    wait("the new partition count", uses_a_new_partition)
    assert web.finish().logged("dropped") == []


def test_a_queue_that_an_enqueue_creates_is_reported_while_it_has_no_worker(broker: Broker, serve: Serve) -> None:
    serve(broker.url, "mail").enqueue("mail keyed key=a")
    [status] = broker.rows("status", "q")
    assert [(problem["kind"], problem["backlog"]) for problem in status["problems"]] == [("no_subscriber", 1)]
