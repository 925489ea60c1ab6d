"""A worker tells the brokers which jobs it has finished. A scripted broker checks each frame."""

import re
from pathlib import Path

import pytest
from hqueue_sdk import _fields as idl
from scripted import BUSY, EPOCH, FAILED, REJECTED, TIMESTAMP, Finished, Result, ScriptedBroker, Stream, expand
from support import Adapter, Own, Start, wait
from wire import Fields

TRIES = range(0, 60, 3)
"""The first sequence numbers of pushes of three. A stall of 200 ms makes a worker give messages back, so a test then tries another push."""


@pytest.fixture
def scripted(own: Own) -> ScriptedBroker:
    return own(ScriptedBroker())


@pytest.fixture
def work(scripted: ScriptedBroker, start: Start, tmp_path: Path) -> Start:
    def start_worker(command: str = "listen") -> Adapter:
        worker = start(scripted.url, command, "q", "s", 4, GATES=tmp_path)
        worker.wait_for("ready")
        return worker

    return start_worker


def epoch_and_end(names: list[Fields]) -> list[tuple[int | None, bool | None]]:
    return [(name.get(idl.RUNNING_JOB_EPOCH), name.get(idl.RUNNING_JOB_ENDED)) for name in names]


def unreported(worker: Adapter) -> list[tuple[int, list[int]]]:
    """Returns the total and the sequence numbers of each warning about results that reached no broker."""
    lines = [line for line in worker.log if "could not report finished jobs to a broker, so they may run again" in line]
    return [(int(re.findall(r"total\W+(\d+)", line)[0]), list(map(int, re.findall(rf"\b0-{TIMESTAMP}-(\d+)", line)))) for line in lines]


def test_each_new_stream_gets_the_results_of_the_lost_ones(scripted: ScriptedBroker, work: Start, listen: str) -> None:
    worker = work(listen)
    stream = scripted.next_stream()
    stream.run({0: "first"})
    stream.run({1: f"{'é' * 200}cause/fail"}, attempt=3)
    stream.run({2: "bad/reject"})
    stream.run({3: "later/busy"})
    stream.run({4: "redriven"}, epoch=None)
    stream.run({5: "elsewhere"}, partition=1)
    stream.run({6: "newer"}, epoch=7)
    consumed = sum(result.consumed for result in stream.run({7: "a", 8: "b", 10: "c"}))
    expected = {
        *map(Finished, [0, 7, 8, 10][: 1 + consumed]),
        Finished(1, failure=FAILED, attempt=3),
        Finished(2, failure=REJECTED, attempt=1),
        Finished(5, partition=1),
        Finished(6, epoch=7),
    }
    for _ in range(2):
        stream.end()
        stream = scripted.next_stream()
        assert (expand(stream.finished), stream.running) == (expected, [])
        stream.check_health()
    assert len(stream.finished) == 5, "the consumed messages of a partition and epoch share an entry"
    [reason] = [each[idl.FINISHED_JOBS_REASON] for each in stream.finished if each.get(idl.FINISHED_JOBS_FAILURE) == FAILED]
    assert len(reason) <= 256
    assert re.search("failed é+…é+cause$", reason.decode())

    stream.run({0: "first"})
    wait("the repeat, which only the broker may skip", lambda: worker.values("done").count("first") == 2)
    stream.end()
    assert expand(scripted.next_stream().finished) == expected


def test_a_named_job_starts_after_the_partial_results(scripted: ScriptedBroker, work: Start, tmp_path: Path) -> None:
    worker = work()
    stream = scripted.next_stream()
    for first in TRIES:
        push = stream.push({first: f"a{first}/sleep5", first + 1: f"b/hang{first}", first + 2: "unstarted"}, attempt=2)
        results = stream.results(push, until_kept=1)
        if results == [Result(1, kept=2), Result(0, kept=1)]:
            break
        (tmp_path / str(first)).touch()
        stream.results(push)
    else:
        pytest.fail(f"expected a partial result and then the give-back, but got {results}")
    worker.wait_for("begin", f"b/hang{first}")
    stream.end()

    stream = scripted.next_stream()
    assert max(expand(stream.finished)) == Finished(first)
    [job] = stream.running
    assert [each[idl.MESSAGE_ID_SEQUENCE_ID] for each in job[idl.RUNNING_JOB_IDS]] == [first + 1]
    assert job[idl.RUNNING_JOB_ATTEMPT] == 1
    (tmp_path / str(first)).touch()
    assert stream.results(job[idl.RUNNING_JOB_PUSH_ID]) == [Result(1)]
    stream.run({0: "ends-the-naming"}, epoch=None)
    stream.end()

    assert sorted(expand(scripted.next_stream().finished))[-2:] == [Finished(first), Finished(first + 1)]
    assert "unstarted" not in worker.values("begin")


def test_a_failure_counts_from_the_partial_result(scripted: ScriptedBroker, work: Start) -> None:
    work()
    stream = scripted.next_stream()
    without_epoch = stream.run({0: "a/sleep5", 1: "b/sleep5", 2: "c"}, partition=1, epoch=None)
    assert Result(1, kept=2) not in without_epoch
    for first in TRIES:
        results = stream.run({first: f"a{first}/sleep5", first + 1: f"b{first}/fail", first + 2: "unstarted"}, attempt=2)
        if results[-1].failure:
            break
    assert (sum(result.consumed for result in results), results[-1].failure) == (1, FAILED)
    stream.end()
    assert sorted(expand(scripted.next_stream().finished))[-2:] == [Finished(first), Finished(first + 1, failure=FAILED, attempt=1)]


def test_another_broker_gets_the_results_before_the_running_jobs(scripted: ScriptedBroker, work: Start, own: Own) -> None:
    other = own(ScriptedBroker())
    scripted.owners.append(other.address)
    other.owners.append(scripted.address)
    worker = work()
    lost = scripted.next_stream()
    staying = other.next_stream()
    staying.run({0: "on-the-open-stream"}, partition=2)
    lost.run({0: "taken-over"})
    lost.run({0: "unconfirmed"}, partition=1)
    lost.begin(worker, 1, "running/hang1")
    scripted.is_down = True
    lost.end()

    index = staying.first_frame_with(idl.CONSUMER_FRAME_FINISHED)
    assert index < staying.first_frame_with(idl.CONSUMER_FRAME_RUNNING)
    assert expand(staying.frames[index][idl.CONSUMER_FRAME_FINISHED]) == {Finished(0), Finished(0, partition=1)}

    staying.run({2: "confirms-its-partition"})
    # One attach may have been encoded before that push.
    scripted.wait_for_refusals(1)
    scripted.is_down = False
    assert expand(scripted.next_stream().finished) == {Finished(0, partition=1)}


@pytest.mark.parametrize(("epoch", "runs"), [(EPOCH, 1), (7, 2), (None, 2)], ids=["same", "other", "none"])
def test_an_abandoned_job_counts_only_in_its_epoch(scripted: ScriptedBroker, work: Start, tmp_path: Path, epoch: int | None, runs: int) -> None:
    worker = work()
    stream = scripted.next_stream()
    push = stream.begin(worker, 0, "job/hang1")
    stream.cancel(push)
    stream.check_health()
    (tmp_path / "1").touch()
    wait("the end of the first run", lambda: stream.run({0: "job/hang1"}, epoch=epoch)[-1].failure != BUSY)
    stream.run({1: "last"}, epoch=None)
    worker.wait_for("done", "last")
    assert worker.values("begin").count("job/hang1") == runs
    stream.end()
    assert expand(scripted.next_stream().finished) == ({Finished(0, epoch=epoch)} if epoch else set())


def test_a_handler_learns_whether_its_message_may_have_run(scripted: ScriptedBroker, work: Start, listen: str) -> None:
    worker = work(listen)
    stream = scripted.next_stream()
    stream.run({0: "new/show"}, may_have_run=False)
    stream.run({1: "repeated/show"}, may_have_run=True)
    stream.run({2: "unknown/show"})
    worker.wait_for("done", "unknown/show")
    assert worker.said("may-have-run") == [["new/show", "false"], ["repeated/show", "true"], ["unknown/show", "true"]]


def test_a_draining_worker_reports_a_job_that_ends_while_the_broker_is_down(scripted: ScriptedBroker, work: Start, tmp_path: Path) -> None:
    worker = work()
    stream = scripted.next_stream()
    stream.run({0: "earlier"})
    stream.begin(worker, 1, "job/hang1")
    worker.process.stdin.close()
    stream.first_frame_with(idl.CONSUMER_FRAME_DETACH)
    scripted.is_down = True
    stream.end()
    scripted.wait_for_refusals(1)
    (tmp_path / "1").touch()
    worker.wait_for("done", "job/hang1")
    scripted.wait_for_refusals(2)
    scripted.is_down = False

    stream = scripted.next_stream()
    assert Finished(0) in expand(stream.finished)
    [job] = stream.running
    assert stream.results(job[idl.RUNNING_JOB_PUSH_ID]) == [Result(1)]
    stream.first_frame_with(idl.CONSUMER_FRAME_DETACH)
    stream.end()
    assert unreported(worker.finish()) == []


@pytest.mark.parametrize("does_return", [True, False], ids=["broker-returns", "broker-stays-down"])
def test_an_idle_worker_waits_briefly_to_report_before_it_leaves(scripted: ScriptedBroker, work: Start, does_return: bool) -> None:
    worker = work()
    stream = scripted.next_stream()
    stream.run({0: "job"})
    scripted.is_down = True
    stream.end()
    scripted.wait_for_refusals(1)
    worker.process.stdin.close()
    if does_return:
        scripted.wait_for_refusals(2)
        scripted.is_down = False
        stream = scripted.next_stream()
        assert expand(stream.finished) == {Finished(0)}
        stream.first_frame_with(idl.CONSUMER_FRAME_DETACH)
        stream.end()
    assert worker.finish().said("closed")
    assert unreported(worker) == ([] if does_return else [(1, [0])])


@pytest.mark.parametrize("epoch", [EPOCH, None], ids=["epoch", "none"])
def test_a_name_has_its_epoch_and_says_whether_it_has_ended(scripted: ScriptedBroker, work: Start, tmp_path: Path, epoch: int | None) -> None:
    worker = work()
    stream = scripted.next_stream()
    stream.move(stream.begin(worker, 0, "job/hang1", epoch=epoch))
    assert epoch_and_end(stream.first_names()) == [(epoch, None)]
    stream.end()

    stream = scripted.next_stream()
    assert epoch_and_end(stream.running) == [(epoch, None)]
    name = stream.running[0][idl.RUNNING_JOB_PUSH_ID]
    (tmp_path / "1").touch()
    stream.results(name)
    stream.move(name)
    assert epoch_and_end(stream.first_names()) == [(epoch, True)]
    stream.end()
    assert epoch_and_end(scripted.next_stream().running) == [(epoch, True)]


def finish_slow_job(stream: Stream, worker: Adapter, gates: Path) -> int:
    """Returns the id of its push. The worker shows that it takes the job for slow by giving back the message behind it."""
    for first in TRIES:
        push = stream.push({first: "slow/hang1", first + 1: "unstarted"})
        if stream.results(push, until_kept=1) == [Result(0, kept=1)]:
            break
    worker.wait_for("begin", "slow/hang1")
    (gates / "1").touch()
    assert stream.results(push)[-1] == Result(1)
    return push


def test_a_job_that_moves_after_its_result_is_named_as_ended(scripted: ScriptedBroker, work: Start, tmp_path: Path) -> None:
    worker = work()
    stream = scripted.next_stream()
    stream.move(finish_slow_job(stream, worker, tmp_path))
    assert epoch_and_end(stream.first_names()) == [(EPOCH, True)]


def test_an_ordinary_drain_warns_of_no_results(scripted: ScriptedBroker, work: Start, tmp_path: Path) -> None:
    worker = work()
    stream = scripted.next_stream()
    stream.run({0: "stays-unconfirmed"}, partition=1)
    stream.end()
    stream = scripted.next_stream()
    finish_slow_job(stream, worker, tmp_path)
    worker.process.stdin.close()
    stream.first_frame_with(idl.CONSUMER_FRAME_DETACH)
    stream.end()
    assert unreported(worker.finish()) == []


@pytest.mark.parametrize("epoch", [EPOCH, None], ids=["epoch", "none"])
def test_a_worker_logs_the_newest_jobs_that_it_cannot_report(scripted: ScriptedBroker, work: Start, tmp_path: Path, epoch: int | None) -> None:
    worker = work()
    stream = scripted.next_stream()
    stream.begin(worker, 0, "job/hang1", epoch=epoch)
    first = 1
    while first < 120:
        first += sum(result.consumed for result in stream.run(dict.fromkeys(range(first, 120), "quick")))
    scripted.is_down = True
    stream.end()
    scripted.wait_for_refusals(1)
    (tmp_path / "1").touch()
    assert unreported(worker.finish()) == [(120, [0, *range(119, 20, -1)])]
