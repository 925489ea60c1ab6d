"""A job belongs to its worker for as long as it takes, and keeps no other message waiting."""

import shutil
import time
from pathlib import Path

import pytest
from application import Launch
from cluster import share_queue
from parts import needs
from proxy import Proxy
from support import Adapter, Broker, Join, Own, Start, frozen, wait


@pytest.fixture
def work(start: Start, tmp_path: Path) -> Start:
    """Starts a worker. Its step `untilN` ends when the test creates `tmp_path / "N"`."""

    def start_worker(url: str, concurrency: int = 4, command: str = "listen") -> Adapter:
        worker = start(url, command, "q", "s", concurrency, GATES=tmp_path)
        worker.wait_for("ready")
        return worker

    return start_worker


def warm_up(broker: Broker, worker: Adapter) -> None:
    """The broker sends batches only to a listener that has been fast."""
    broker.put(*map(str, range(200)))
    broker.wait_until_consumed()
    wait("the output", lambda: len(worker.said("done")) == 200)
    worker.lines.clear()


def give_up(broker: Broker, worker: Adapter, value: str) -> None:
    """Makes one running job exceed `--max-run-time`. On a busy machine, a short limit for the whole test would also hit healthy jobs."""
    worker.wait_for("begin", value)
    broker.run("pause", "q", "s")
    broker.run("set_subscriber", "q", "s", "--max-run-time", "1s")
    wait("the warning", lambda: worker.logged("a job was given up"))
    broker.run("set_subscriber", "q", "s", "--max-run-time", "1h")
    broker.run("unpause", "q", "s")


def test_a_long_job_runs_once_despite_the_call_timeout_and_a_restart(broker: Broker, work: Start, listen: str, tmp_path: Path) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--call-timeout", "100ms")
    first = work(broker.url, command=listen)
    broker.put("job/until1")
    first.wait_for("begin")
    second = work(broker.url, command=listen)
    broker.put("next")
    broker.kill()
    broker.start()
    # This is longer than the owner waits for workers to name their jobs.
    time.sleep(4)
    (tmp_path / "1").touch()
    broker.wait_until_consumed()
    assert first.finish().values("begin") + second.finish().values("begin") == ["job/until1", "next"]


def lose_a_result(broker: Broker, worker: Adapter, gates: Path, voids_report: bool = True) -> None:
    """Kills the broker while job b runs, with data in which job a is still running."""
    broker.put("a/until1", "b/until2", "c")
    worker.wait_for("begin")
    data = broker.directory / "data"
    # Going back to a copy loses the result of the first job every time. After a seek, the worker's report of it does not count either.
    if voids_report:
        broker.run("seek", "q", "s", "earliest")
    broker.process.terminate()
    broker.process.wait()
    shutil.copytree(data, gates / "copy")
    broker.start()
    # A job that had ended by then would not count against the seek.
    wait("the job is adopted", lambda: "attached://" in broker.run("jobs", "q", "s"))
    (gates / "1").touch()
    worker.wait_for("begin", "b/until2")
    broker.kill()
    shutil.rmtree(data)
    shutil.move(gates / "copy", data)


@pytest.mark.parametrize(("ordering", "absence"), [("partition", 0), ("key", 5)])
def test_a_job_that_is_ahead_of_the_stored_progress_keeps_the_order(
    broker: Broker, work: Start, tmp_path: Path, ordering: str, absence: int
) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--ordering", ordering)
    first = work(broker.url)
    lose_a_result(broker, first, tmp_path)
    with frozen(first):
        broker.start()
        second = work(broker.url)
        time.sleep(absence)
    # This is longer than the owner waits for workers to name their jobs.
    time.sleep(5)
    assert (first.values("begin"), second.values("begin")) == (["a/until1", "b/until2"], [])
    second.finish()
    (tmp_path / "2").touch()
    broker.wait_until_consumed()
    assert first.finish().values("done") == ["a/until1", "b/until2"] * 2 + ["c"]


@pytest.mark.once
def test_a_late_worker_keeps_the_job_after_the_one_that_it_reports(broker: Broker, work: Start, tmp_path: Path) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--ordering", "key")
    first = work(broker.url)
    lose_a_result(broker, first, tmp_path, voids_report=False)
    with frozen(first):
        broker.start()
        second = work(broker.url)
        # This is longer than the owner waits for workers to name their jobs.
        time.sleep(5)
    job = broker.rows("scan", "q")[1]["job_id"]
    wait("the job", lambda: job in broker.run("jobs", "q", "s"))
    (tmp_path / "2").touch()
    broker.wait_until_consumed()
    assert sorted(first.finish().values("begin") + second.finish().values("begin")) == ["a/until1", "b/until2", "c"]


def test_a_job_that_is_ahead_of_the_stored_progress_can_be_interrupted(broker: Broker, work: Start, tmp_path: Path) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--ordering", "key")
    worker = work(broker.url)
    lose_a_result(broker, worker, tmp_path)
    broker.start()
    job = broker.rows("scan", "q")[1]["job_id"]
    wait("the job", lambda: job in broker.run("jobs", "q", "s"))
    broker.run("skip", "q", "s", "--id", job, "--interrupt", "--yes")
    worker.wait_for("done", "c")
    assert worker.values("begin") == ["a/until1", "b/until2", "a/until1", "c"]
    assert job in broker.run("dlq", "list", "q", "s", "--job-ids")


def test_a_draining_worker_keeps_its_job_across_a_restart(broker: Broker, work: Start) -> None:
    broker.create_queue("q")
    first = work(broker.url)
    broker.put("job/sleep12000")
    first.wait_for("begin")
    second = work(broker.url)
    broker.put("next")
    first.process.stdin.close()
    time.sleep(1)
    broker.kill()
    broker.start()
    broker.wait_until_consumed()
    assert (first.finish().values("begin"), second.finish().values("begin")) == (["job/sleep12000"], ["next"])


def test_a_job_that_finishes_while_the_broker_is_down_counts(broker: Broker, work: Start, tmp_path: Path) -> None:
    broker.create_queue("q")
    worker = work(broker.url)
    broker.put("job/until1", "next")
    worker.wait_for("begin")
    broker.kill()
    wait("the loss of the stream", lambda: worker.logged("trying"))
    (tmp_path / "1").touch()
    worker.wait_for("done")
    broker.start()
    broker.wait_until_consumed()
    worker.wait_for("done", "next")
    assert worker.values("begin") == ["job/until1", "next"]
    # The worker must not take a replay for the job whose result it had kept.
    broker.run("seek", "q", "s", "earliest")
    wait("the replay", lambda: worker.values("done") == ["job/until1", "next"] * 2)


def test_a_result_that_was_sent_into_a_dead_connection_counts(broker: Broker, work: Start, own: Own) -> None:
    broker.create_queue("q")
    proxy = own(Proxy(broker.address))
    worker = work(proxy.url)
    broker.put("job/sleep1500")
    worker.wait_for("begin")
    proxy.forget()
    worker.wait_for("done")
    proxy.cut()
    broker.wait_until_consumed()
    assert worker.finish().values("begin") == ["job/sleep1500"]


def test_a_retry_time_delays_only_its_key_and_costs_no_attempt(broker: Broker, work: Start, listen: str) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--ordering", "key", "--max-attempts", "1")
    worker = work(broker.url, command=listen)
    broker.put("late/busy600000", "behind", flags=["--key", "a"])
    worker.wait_for("begin")
    began = time.monotonic()
    broker.put("soon/busy1000", flags=["--key", "b"])
    worker.wait_for("done", "soon/busy1000")
    assert time.monotonic() - began >= 1
    assert worker.values("begin") == ["late/busy600000", "soon/busy1000", "soon/busy1000"]


def test_a_listener_learns_that_its_job_was_given_up(broker: Broker, work: Start) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--max-attempts", "1")
    worker = work(broker.url)
    warm_up(broker, worker)
    broker.put("before", "hung/until1/until1", "after")
    wait("the result of the first message", lambda: broker.subscription()["lag_messages"] == 2)
    give_up(broker, worker, "hung/until1/until1")
    worker.wait_for("abandoned", "hung/until1/until1")
    broker.wait_until_consumed()
    assert worker.finish().values("begin") == ["before", "hung/until1/until1", "after"]
    assert [letter["value"] for letter in broker.rows("dlq", "list", "q", "s")] == ["hung/until1/until1"]
    [message_id] = [words[2] for words in worker.said("begin") if words[0] == "hung/until1/until1"]
    assert len(worker.logged("a job was given up", message_id)) == 1


@pytest.mark.parametrize("ordering", ["partition", "key"])
def test_a_hung_job_becomes_a_dead_letter_and_the_next_message_runs(broker: Broker, work: Start, tmp_path: Path, ordering: str) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--ordering", ordering, "--max-attempts", "3")
    worker = work(broker.url)
    broker.put("hung/hang1", "next", flags=("--key", "k"))
    give_up(broker, worker, "hung/hang1")
    broker.wait_until_consumed()
    [letter] = broker.rows("dlq", "list", "q", "s")
    assert letter["value"] == "hung/hang1"
    assert "an earlier run of this job was given up and has not returned" in str(letter)
    (tmp_path / "1").touch()
    worker.wait_for("done", "hung/hang1")
    broker.put("last", flags=("--key", "k"))
    broker.wait_until_consumed()
    assert worker.finish().values("begin") == ["hung/hang1", "next", "last"]


def test_a_job_that_succeeds_after_it_was_given_up_does_not_run_again(broker: Broker, work: Start, tmp_path: Path) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--max-attempts", "1000")
    worker = work(broker.url)
    broker.put("slow/hang1", "next")
    give_up(broker, worker, "slow/hang1")
    (tmp_path / "1").touch()
    broker.wait_until_consumed()
    assert worker.finish().values("begin") == ["slow/hang1", "next"]
    assert broker.rows("dlq", "list", "q", "s") == []


@needs("batch-listeners")
def test_a_hung_batch_holds_up_none_of_its_messages(broker: Broker, work: Start, tmp_path: Path) -> None:
    broker.create_queue("q")
    broker.add_subscriber()
    worker = work(broker.url, command="listen-batch")
    warm_up(broker, worker)
    broker.put("before", "hung/hang1", "after")
    give_up(broker, worker, "hung/hang1")
    broker.wait_until_consumed()
    worker.wait_for("done", "after")
    assert worker.values("done") == ["before", "before", "hung/hang1", "after"]
    (tmp_path / "1").touch()


def test_the_health_check_fails_while_hung_jobs_fill_every_slot(broker: Broker, launch: Launch, tmp_path: Path) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--max-attempts", "1")
    app = launch(broker.url, GATES=tmp_path)
    app.call("subscribe q s concurrency=1")
    broker.put("hung/hang1")
    give_up(broker, app, "hung/hang1")
    app.wait_for_state("REFUSED", "CLIENT")
    app.wait_for("callback", "CLIENT")
    (tmp_path / "1").touch()
    app.wait_for_state("ACTIVE", "CLIENT")
    broker.put("next")
    app.wait_for("done", "next")


@needs("shared-limit")
def test_the_health_check_fails_while_hung_jobs_of_another_subscriber_fill_every_slot(broker: Broker, launch: Launch, tmp_path: Path) -> None:
    for queue in ("q", "idle"):
        broker.create_queue(queue)
    broker.add_subscriber("--max-attempts", "1")
    app = launch(broker.url, 1, GATES=tmp_path)
    app.call("subscribe q s")
    app.call("subscribe idle other")
    broker.put("hung/hang1")
    give_up(broker, app, "hung/hang1")
    app.wait_for_state("REFUSED", "CLIENT")
    app.wait_for("callback", "CLIENT")
    assert app.call("state other") == ["REFUSED", "CLIENT"]
    (tmp_path / "1").touch()
    app.wait_for_state("ACTIVE", "CLIENT")
    assert app.call("state other") == ["ACTIVE", "-"]
    broker.put("next")
    app.wait_for("done", "next")


def test_a_worker_that_was_frozen_keeps_its_job_and_waits_before_it_starts_another(broker: Broker, work: Start, tmp_path: Path) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--ordering", "none", "--max-attempts", "1")
    worker = work(broker.url)
    broker.put("running/until1")
    worker.wait_for("begin")
    with frozen(worker):
        # This is longer than the worker waits for a heartbeat, and shorter than the broker does.
        thaw_at = time.monotonic() + 5.2
        broker.put("buffered")
        time.sleep(max(0, thaw_at - time.monotonic()))
    worker.wait_for("begin", "buffered")
    assert time.monotonic() - thaw_at >= 0.99
    (tmp_path / "1").touch()
    broker.wait_until_consumed()
    assert [(words[0], words[4]) for words in worker.finish().said("begin")] == [("running/until1", "1"), ("buffered", "1")]
    assert worker.logged("trying") == []


def test_a_draining_worker_detaches_on_every_stream_that_carries_its_job(broker: Broker, work: Start, own: Own) -> None:
    broker.create_queue("q")
    proxy = own(Proxy(broker.address))
    # Otherwise the worker could attach again at the broker's own address.
    proxy.in_replies[broker.address] = proxy.address
    worker = work(proxy.url)
    broker.put("job/sleep600000")
    worker.wait_for("begin")
    worker.process.stdin.close()
    wait("the detach", lambda: proxy.detaches == 1)
    proxy.cut()
    wait("the detach on the new stream", lambda: proxy.detaches == 2)


def test_slow_jobs_leave_their_batch_and_learn_of_a_stop(broker: Broker, work: Start) -> None:
    broker.create_queue("q")
    broker.add_subscriber("--ordering", "none")
    worker = work(broker.url)
    warm_up(broker, worker)
    slow = ["a/until1", "b/until1", "c/until1"]
    quick = [f"quick{n}" for n in range(20)]
    broker.put("first", *slow, *quick)
    worker.wait_for("done", *quick)
    worker.wait_for("begin", *slow)
    wait("the results", lambda: broker.subscription()["lag_messages"] == len(slow))
    assert sorted(worker.finish().values("stopping")) == slow
    assert sorted(worker.values("begin")) == sorted(["first", *slow, *quick])


def test_a_worker_that_is_busy_at_one_broker_leaves_the_jobs_of_another_to_others(join: Join, launch: Launch, work: Start, tmp_path: Path) -> None:
    first, second = join(), join()
    share_queue(first, second, partitions=2)
    first.add_subscriber("--ordering", "none")
    busy = launch(first.url, GATES=tmp_path)
    busy.call("subscribe q s concurrency=1")
    busy.wait_for_state("ACTIVE")
    first.put("long/until1", flags=["--partition", "0"])
    busy.wait_for("begin")
    first.put("job", flags=["--partition", "1"])
    free = work(first.url)
    free.wait_for("done", "job")
    free.finish()
    first.put("later", flags=["--partition", "1"])
    (tmp_path / "1").touch()
    busy.wait_for("done", "later")
    assert busy.values("begin") == ["long/until1", "later"]


@needs("shared-limit")
def test_a_worker_without_a_free_thread_leaves_jobs_to_others(broker: Broker, launch: Launch, work: Start, tmp_path: Path) -> None:
    for queue in ("slow", "q"):
        broker.create_queue(queue)
    broker.add_subscriber("--ordering", "none")
    busy = launch(broker.url, 1, GATES=tmp_path)
    busy.call("subscribe slow other")
    busy.call("subscribe q s")
    broker.run("put", "slow", "--topic", "t", "long/until1")
    busy.wait_for("begin")
    broker.put("job")
    free = work(broker.url)
    free.wait_for("done", "job")
    free.finish()
    broker.put("later")
    (tmp_path / "1").touch()
    busy.wait_for("done", "later")
    assert busy.values("begin") == ["long/until1", "later"]
