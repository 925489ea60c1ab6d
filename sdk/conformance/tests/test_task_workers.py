"""How a worker starts and stops, and which jobs it gets."""

from pathlib import Path

import pytest
from service import Serve, dead_letters, wait_for_worker
from support import Broker, frozen, wait


def test_a_worker_and_an_enqueue_wait_for_the_broker(broker: Broker, serve: Serve) -> None:
    broker.kill()
    worker = serve(broker.url, "mail").work("max-run-time=4h")
    wait("a warning", lambda: worker.log)
    worker.send(["enqueue mail early"])
    broker.start()
    assert worker.outcome() == ["return"]
    worker.wait_for("done", "early")
    expected = {'ordering = "key"', 'keyless = "parallel"', 'give-up-after = "ttl"', "topics = []", 'max-run-time = "4h"'}
    assert expected <= {*broker.run("definitions", "q").splitlines()}


def test_an_invalid_option_ends_the_worker(broker: Broker, serve: Serve) -> None:
    worker = serve(broker.url, "mail")
    worker.send(["work 1 max-atempts=3"])
    worker.wait_for("fatal", "INVALID")


def test_a_stop_during_the_start_is_silent(broker: Broker, serve: Serve) -> None:
    with frozen(broker):
        worker = serve(broker.url, "mail,every=60000").finish(["work 1"])
    assert (worker.lines, worker.log) == ([["return"], ["closed"]], [])


def test_only_a_key_orders_jobs_and_a_stop_drains_them(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    broker.create_queue("q")
    worker = serve(broker.url, "mail", "report")
    worker.enqueue("mail first/hang1 key=acme", "report second key=acme", "mail a/hang2", "mail b/until3")
    worker.work().wait_for("begin", "first/hang1", "a/hang2", "b/until3")
    assert worker.attempts("second") == []
    (tmp_path / "1").touch()
    worker.wait_for("done", "second")
    worker.process.stdin.close()
    worker.wait_for("stopping", "b/until3")
    (tmp_path / "2").touch()
    assert worker.finish().lines[-2:] == [["done", "a/hang2"], ["closed"]]


def test_a_job_waits_for_a_worker_that_has_its_task(broker: Broker, serve: Serve) -> None:
    old = serve(broker.url, "mail", "sms,enqueue-only").work("max-attempts=1")
    old.enqueue("mail before")
    old.wait_for("done", "before")
    # The worker must also name its tasks when it attaches again.
    broker.kill()
    broker.start()
    old.enqueue("sms new", "mail after")
    old.wait_for("done", "after")
    wait("the warning", lambda: "unknown task sms" in broker.run("status", "q"))
    assert broker.rows("attempts", "q", "tasks", "--topic", "sms") == []
    new = serve(broker.url, "sms").work()
    new.wait_for("done", "new")
    assert (old.attempts("new"), new.attempts("new")) == ([], [1])


@pytest.mark.once
def test_a_paused_task_waits_while_the_others_run(broker: Broker, serve: Serve) -> None:
    broker.create_queue("q")
    worker = serve(broker.url, "mail", "report").work()
    wait_for_worker(broker)
    broker.run("pause", "q", "tasks", "--topic", "mail")
    broker.kill()
    broker.start()
    worker.enqueue("mail paused key=acme", "report behind key=acme", "report free")
    worker.wait_for("done", "free")
    assert worker.values("begin") == ["free"]
    broker.run("unpause", "q", "tasks", "--topic", "mail")
    assert dead_letters(broker) == []
    assert worker.finish().values("done") == ["free", "paused", "behind"]


def test_a_job_never_runs_with_other_arguments_than_it_was_given(broker: Broker, serve: Serve) -> None:
    numbers = ["7", "9007199254740993", "-123456789012345678901234567890"]
    broker.create_queue("q")
    with broker.connect() as client:
        for number in numbers:
            client.queue("q").put("erase", f'{{"number": {number}}}')
        client.queue("q").put("mail", b'{"script": "\xff"}')
    worker = serve(broker.url, "erase,untyped,attempts=1", "mail,attempts=1").work()
    worker.wait_for("number", "7")
    refused = dead_letters(broker)
    seen = set(worker.finish().values("number"))
    assert seen <= set(numbers)
    assert (len(seen) + len(refused), worker.said("begin")) == (4, [])
