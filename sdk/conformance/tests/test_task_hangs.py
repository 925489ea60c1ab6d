"""Hung jobs end a worker when they fill its slots, or with an option when the first one hangs. That cuts off no healthy job."""

from pathlib import Path

import pytest
from service import QUICK, Serve, Service, dead_letters
from support import Broker, wait

# A job has to start within its timeout, even on a busy machine. This one also outlasts the adapter's drain timeout.
TASKS = ("mail", "stuck,timeout=4000,attempts=2")


@pytest.fixture
def option(language: str) -> None:
    if language == "python":
        pytest.skip("its worker command replaces a process at the first hang")


@pytest.fixture
def worker(broker: Broker, serve: Serve) -> Service:
    return serve(broker.url, *TASKS)


def begin(worker: Service, task: str, script: str) -> None:
    worker.enqueue(f"{task} {script}")
    worker.wait_for("begin", script)


def hang_beside_a_long_job(worker: Service) -> None:
    """Gate 1 ends the long job."""
    worker.work("hung=end", *QUICK, concurrency=8)
    begin(worker, "mail", "before/until1")
    begin(worker, "stuck", "first/hang9")
    wait("the hang", lambda: worker.logged("a job hangs"))


def start_drain(worker: Service, gates: Path) -> None:
    begin(worker, "mail", "watching/until9")
    (gates / "1").touch()
    worker.wait_for("stopping", "watching/until9")


@pytest.mark.usefixtures("option")
def test_it_takes_jobs_until_the_earlier_ones_end_and_then_waits_for_the_later_ones(worker: Service, tmp_path: Path) -> None:
    hang_beside_a_long_job(worker)
    begin(worker, "mail", "after/hang2")
    begin(worker, "stuck", "second/hang9")
    start_drain(worker, tmp_path)
    worker.enqueue("mail late")
    wait("the second timeout", lambda: len(worker.logged("a job was given up")) >= 2)
    (tmp_path / "2").touch()
    worker.wait_for("fatal", "HUNG")
    assert worker.finish(status=1).values("done") == ["before/until1", "after/hang2"]


@pytest.mark.parametrize("tasks", [(TASKS[0], f"{TASKS[1]},slots=1"), (f"{TASKS[0]},slots=3", TASKS[1])], ids=["hung", "healthy"])
@pytest.mark.usefixtures("option")
def test_it_treats_the_slots_of_tasks_as_one_worker(broker: Broker, serve: Serve, tmp_path: Path, tasks: tuple[str, ...]) -> None:
    worker = serve(broker.url, *tasks)
    hang_beside_a_long_job(worker)
    begin(worker, "mail", "after/hang2")
    start_drain(worker, tmp_path)
    (tmp_path / "2").touch()
    worker.wait_for("fatal", "HUNG")
    assert worker.finish(status=1).values("done") == ["before/until1", "after/hang2"]


@pytest.mark.usefixtures("option")
def test_a_hung_job_keeps_its_attempts_for_the_next_process(worker: Service, broker: Broker, serve: Serve, tmp_path: Path) -> None:
    hang_beside_a_long_job(worker)
    wait("a declined retry", lambda: "has not returned" in broker.run("attempts", "q", "tasks"))
    (tmp_path / "1").touch()
    worker.wait_for("fatal", "HUNG")
    successor = serve(broker.url, *TASKS).work()
    successor.wait_for("begin", "first/hang9")
    assert (successor.attempts("first"), successor.attempts("before")) == ([2], [])


def test_it_ends_when_every_slot_hangs_and_the_next_process_repeats_the_jobs(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    # A retry of the first job can fail before the second one hangs, which must not use up its attempts.
    worker = serve(broker.url, "stuck,timeout=4000,attempts=100").work(concurrency=2)
    assert worker.many(["stuck first/hang9 key=a", "stuck second/hang9 key=b"]) == ["return", "2"]
    worker.wait_for("fatal", "HUNG")
    assert worker.finish(status=1).values("done") == []
    (tmp_path / "9").touch()
    serve(broker.url, "stuck,attempts=100").work().wait_for("done", "first/hang9", "second/hang9")


def test_it_ends_when_the_slots_of_a_task_hang_and_lets_its_other_jobs_finish(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    worker = serve(broker.url, TASKS[0], f"{TASKS[1]},slots=1").work(*QUICK)
    begin(worker, "mail", "long/hang1")
    begin(worker, "stuck", "first/hang9")
    wait("the hang", lambda: worker.logged("a job hangs") or worker.logged("every slot"))
    (tmp_path / "1").touch()
    worker.wait_for("fatal", "HUNG")
    assert worker.finish(status=1).values("done") == ["long/hang1"]
    successor = serve(broker.url, *TASKS).work()
    successor.wait_for("begin", "first/hang9")
    assert (successor.attempts("first"), successor.attempts("long")) == ([2], [])


@pytest.mark.parametrize("is_draining", [False, True])
@pytest.mark.usefixtures("option")
def test_a_stop_keeps_its_drain_timeout(worker: Service, tmp_path: Path, is_draining: bool) -> None:
    hang_beside_a_long_job(worker)
    begin(worker, "mail", "endless/hang9")
    if is_draining:
        start_drain(worker, tmp_path)
    assert "endless/hang9" not in worker.finish(status=1).values("done")
    assert "HUNG" in worker.values("fatal")


def test_beside_a_free_slot_a_hung_job_uses_up_its_attempts_and_is_logged_once(worker: Service, broker: Broker, tmp_path: Path) -> None:
    worker.work(*QUICK)
    begin(worker, "stuck", "first/hang1")
    assert len(dead_letters(broker)) == 1
    wait("the error", lambda: worker.logged("ERROR", "stuck", "has not returned"))
    (tmp_path / "1").touch()
    assert len(worker.finish().logged("ERROR")) == 1
