"""The ids of a bulk enqueue."""

import asyncio
from collections.abc import Callable

import pytest
from helpers import wait

from hqueue_sdk import Client
from hqueue_sdk.tasks import EnqueueManyError, PreparedJob, Tasks

Enqueue = Callable[[list[PreparedJob]], list[str]]


def note(n: int | str) -> None: ...


@pytest.fixture
def tasks(client: Client) -> Tasks:
    return Tasks("q", client=client)


@pytest.fixture(params=["blocking", "async"])
def enqueue(request: pytest.FixtureRequest, tasks: Tasks) -> Enqueue:
    if request.param == "blocking":
        return tasks.enqueue_many_with_ids
    return lambda jobs: asyncio.run(tasks.aenqueue_many_with_ids(jobs))


def test_each_id_is_that_of_its_job_across_chunks_and_partitions(tasks: Tasks, enqueue: Enqueue) -> None:
    task = tasks.task(note)

    def job(n: int) -> PreparedJob:
        kinds = [{}, {"key": f"k{n % 7}"}, {"delay": 0.001}, {"idempotency_key": f"i{n}"}, {"name": f"n{n}"}]
        return task.using(**kinds[n % len(kinds)]).job(n)

    count = 2500
    ids = enqueue([job(n) for n in range(count)])
    wait(lambda: len(list(tasks.queue.scan())) == count)
    messages = sorted(tasks.queue.scan(), key=lambda message: message.json()["n"])
    assert ids == [message.job_id for message in messages]
    assert {message.partition for message in messages} == {0, 1}


@pytest.mark.parametrize(
    "options", [{"idempotency_key": "i"}, {"idempotency_key": "i", "delay": 3600}, {"name": "n", "delay": 3600, "if_pending": "keep"}]
)
def test_a_duplicate_has_the_id_of_its_original(tasks: Tasks, enqueue: Enqueue, options: dict[str, object]) -> None:
    task = tasks.task(note)
    once = task.using(**options)

    def check() -> None:
        first, other, repeat = enqueue([once.job(0), task.job(1), once.job(0)])
        assert first == repeat == once.enqueue(0).job_id != other
        assert enqueue([once.job(0)]) == [first]

    check()
    with tasks.recording():
        check()


def test_a_transaction_is_refused_before_anything_is_stored(tasks: Tasks, enqueue: Enqueue) -> None:
    task = tasks.task(note)
    jobs = [*map(task.job, range(2500)), task.using(transaction=object()).job(0)]
    with pytest.raises(ValueError, match="index 2500 has a transaction"):
        enqueue(jobs)
    with tasks.recording() as recording, pytest.raises(ValueError, match="transaction"):
        enqueue(jobs)
    assert (list(tasks.queue.scan()), recording) == ([], [])


def test_an_empty_list_has_no_ids(enqueue: Enqueue) -> None:
    assert enqueue([]) == []


def test_a_failure_says_which_jobs_are_stored(tasks: Tasks, enqueue: Enqueue) -> None:
    task = tasks.task(note)
    for invalid in (None, task.job("x" * 5_000_000)):
        with pytest.raises(EnqueueManyError) as raised:
            enqueue([task.job(0), invalid])
        assert (raised.value.taken, [each.index for each in raised.value.failed]) == (2, [1])
