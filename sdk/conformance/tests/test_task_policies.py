"""What becomes of a job that fails or is late."""

import contextlib
import os
from collections import Counter
from pathlib import Path

from service import HOUR, QUICK, Serve, dead_letters
from support import Broker, wait


def test_only_a_final_failure_is_an_error(broker: Broker, serve: Serve) -> None:
    worker = serve(broker.url, "recovers", "exhausts", "refuses", "limited,attempts=2")
    worker.enqueue("recovers a/fail", "exhausts b/fail/fail/fail", "refuses c/reject", "limited d/fail/busy1/fail")
    worker.work(*QUICK, "max-attempts=3").wait_for("begin")
    letters = {row["topic"]: row["last_error"] for row in dead_letters(broker)}
    worker.finish()
    assert [worker.attempts(name) for name in "abcd"] == [[1, 2], [1, 2, 3], [1], [1, 2, 2]]
    assert len(letters) == len(worker.logged("ERROR")) == 3
    for task, error in {"exhausts": "failed b", "refuses": "rejected c", "limited": "failed d"}.items():
        assert error in letters[task]
        assert worker.logged("ERROR", task)
        assert worker.logged(error)
    assert "rejected" not in letters["limited"]


def test_attempts_hold_and_each_failure_is_logged_when_every_job_fails(broker: Broker, serve: Serve) -> None:
    """There are more jobs than the subscriber's `max-dead-in-a-row`."""
    worker = serve(broker.url, "charge,attempts=2")
    scripts = [f"{n}/fail/fail" for n in range(15)]
    worker.enqueue(*(f"charge {script}" for script in scripts))
    worker.work(*QUICK).wait_for("begin")
    assert len(dead_letters(broker)) == len(scripts)
    assert Counter(worker.finish().values("begin")) == dict.fromkeys(scripts, 2)
    assert len(worker.logged("ERROR", "charge")) == len(scripts)


def test_a_value_must_be_an_object_or_empty(broker: Broker, serve: Serve) -> None:
    malformed = ["[]", "null", "text", "{"]
    unfit = '{"script":7}'
    broker.create_queue("q")
    with broker.connect() as client:
        for value in ("", "{}", unfit, *malformed):
            client.queue("q").put("mail", value)
    worker = serve(broker.url, "mail,attempts=2").work(*QUICK)
    worker.wait_for("done")
    assert {row["value"]: row["attempts"] for row in dead_letters(broker)} == {unfit: 2, **dict.fromkeys(malformed, 1)}
    assert worker.finish().values("done") == ["mail", "mail"]


def test_a_task_has_its_own_attempts_and_backoff(broker: Broker, serve: Serve) -> None:
    """With the subscriber's options, the quick job would wait for minutes, and become a dead letter after 16 attempts."""

    def is_due_much_later() -> bool:
        with broker.connect() as client:
            [job] = client.queue("q").scan(topics="slow")
            seconds = client.queue("q").explain(job.partition, job.id)["tasks"].wait_seconds
        return seconds is not None and seconds > 600

    worker = serve(broker.url, "quick,attempts=20,retry-min=10,retry-max=20", f"slow,retry-min={HOUR}").work()
    worker.enqueue("slow a/fail", "quick b" + "/fail" * 19)
    worker.wait_for("done")
    wait("the slow job's retry time", is_due_much_later)
    assert (worker.attempts("a"), worker.attempts("b")) == ([1], list(range(1, 21)))


def test_a_timeout_ends_only_its_own_task(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    # The job has to start within its timeout, even on a busy machine.
    worker = serve(broker.url, "hurried,timeout=6000,attempts=1", "patient").work()
    worker.enqueue("patient a/until1")
    worker.wait_for("begin")
    worker.enqueue("hurried b/until2")
    worker.wait_for("abandoned", "b/until2")
    wait("the error", lambda: worker.logged("ERROR", "hurried"))
    (tmp_path / "1").touch()
    assert [row["topic"] for row in dead_letters(broker)] == ["hurried"]
    assert worker.finish().values("begin") == ["a/until1", "b/until2"]


def test_expired_jobs_and_missed_occurrences_are_skipped(broker: Broker, serve: Serve) -> None:
    def stored() -> Counter[str]:
        return Counter(message.topic for message in client.queue("q").scan())

    broker.create_queue("q")
    worker = serve(broker.url, "stale,expires=500", f"fresh,expires={HOUR}", "latest,missed=skip", "each")
    worker.enqueue("stale stale", "fresh fresh", "each each name=each every=1000", "latest latest name=latest every=1000")
    with broker.connect() as client:
        wait("three occurrences", lambda: stored()["latest"] >= 3)
        worker.call("cancel each")
        worker.call("cancel latest")
        worker.work().wait_for("done", "fresh", "each", "latest")
        assert dead_letters(broker) == []
        assert Counter(worker.finish().values("begin")) == {"fresh": 1, "latest": 1, "each": stored()["each"]}
        skipped = stored().total() - len(worker.said("begin"))
    wait("the count", lambda: broker.subscription().get("total_skipped") == skipped)
    assert f"task policies: {skipped}\n" in broker.run("status", "q")
    assert worker.logged("ERROR") == []


def test_a_job_that_fails_until_it_expires_is_an_error(broker: Broker, serve: Serve) -> None:
    """The first worker has no `expires`, so the jobs run once however slow the machine is."""
    first = serve(broker.url, f"code,retry-min={HOUR}")
    first.enqueue("code a/fail", f"code b/busy{HOUR}")
    first.work()
    wait("both attempts", lambda: len(first.said("begin")) == 2)
    assert first.finish().logged("ERROR") == []
    second = serve(broker.url, "code,expires=1").work()
    broker.run("resume", "q", "tasks")
    wait("the error", lambda: second.logged("ERROR"))
    assert dead_letters(broker) == []
    with broker.connect() as client:
        [job_id] = [job.job_id for job in client.queue("q").scan() if b"a/fail" in job.value]
    assert second.finish().said("begin") == []
    assert len(second.logged("ERROR")) == 1
    assert second.logged("ERROR", "code", job_id, "expired", "failed a")
    assert "task code failed until its `expires`" in broker.run("status", "q")


def test_a_failed_occurrence_that_the_next_one_replaces_is_an_error(broker: Broker, serve: Serve) -> None:
    worker = serve(broker.url, "report,missed=skip,retry-min=1500").work()
    worker.enqueue("report a/fail/fail/fail/fail name=report every=1000")
    wait("the error", lambda: worker.logged("ERROR", "report", "a later occurrence", "failed a"))


def test_the_sdk_refuses_an_invalid_task(broker: Broker, serve: Serve) -> None:
    for tasks in (["mail,retry-min=2000,retry-max=1000"], [f"mail,timeout={366 * 24 * HOUR}"], ["mail", "mail"]):
        worker = serve(broker.url, *tasks)
        with contextlib.suppress(BrokenPipeError):
            os.write(worker.process.stdin.fileno(), b"work 1\n")
        worker.wait_for("fatal", "CLIENT")
