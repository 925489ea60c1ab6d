"""How `enqueue_many` treats Python's iterables."""

import asyncio
import itertools

import pytest

from hqueue_sdk import NetworkError
from hqueue_sdk.tasks import EnqueueManyError, Tasks


@pytest.fixture
def tasks(client):
    return Tasks("q", client=client)


@pytest.fixture
def note(tasks):
    return tasks.task(name="note")(lambda n: None)


def numbers(queue):
    return [message.json()["n"] for message in queue.scan()]


def test_async_iterables(tasks, note, queue):
    async def jobs():
        yield note.using(name="later", delay=3600).job(-1)
        for n in range(2500):
            yield note.using(key="k").job(n)

    assert asyncio.run(tasks.aenqueue_many(jobs())) == 2501
    assert asyncio.run(tasks.aenqueue_many([])) == 0
    assert numbers(queue) == list(range(2500))


def test_a_named_job_is_stored_before_a_generator_continues(tasks, note):
    later = note.using(name="later", delay=3600)

    async def jobs():
        yield later.job(0)
        assert (await later.aenqueue(1)).replaced

    assert asyncio.run(tasks.aenqueue_many(jobs())) == 1


def test_the_time_for_repeats_starts_again_unless_the_job_may_be_stored(tasks, note):
    job = tasks._sender.named_job(note.using(name="later", delay=40).job(0)._request)
    job.outcome = NetworkError("lost")
    for maybe_stored in (False, True):
        job.outcome.maybe_stored = maybe_stored
        job.repeatable_until = 0
        job.begin()
        assert (job.repeatable_until == 0) == maybe_stored


def test_the_jobs_before_an_exception_of_the_iterable_are_stored(tasks, note, queue):
    with pytest.raises(EnqueueManyError) as raised:
        tasks.enqueue_many(note.job(6 // n) for n in (3, 2, 0, 1))
    assert (raised.value.taken, raised.value.failed, type(raised.value.__cause__)) == (2, [], ZeroDivisionError)
    assert numbers(queue) == [2, 3]


def test_the_jobs_before_an_invalid_one_are_stored(tasks, note, queue):
    foreign = Tasks("other").task(name="note")(lambda n: None)
    for invalid in (None, foreign.job(1), note.using(delay="soon").job(1), note.using(name="n", idempotency_key="i").job(1)):
        with pytest.raises(EnqueueManyError) as raised:
            tasks.enqueue_many([note.job(0), invalid, note.job(2)])
        [failed] = raised.value.failed
        assert (raised.value.taken, failed.index, failed.job, failed.maybe_stored) == (2, 1, invalid, False)
    assert numbers(queue) == [0] * 4


def test_an_endless_iterable_is_left_after_a_failure(tasks, note, queue):
    first = [note.using(name="later", delay=3600).job(0), note.job(1), note.job("x" * 5_000_000)]
    with pytest.raises(EnqueueManyError) as raised:
        tasks.enqueue_many(itertools.chain(first, map(note.job, itertools.count(3))))
    assert [each.index for each in raised.value.failed] == list(range(2, raised.value.taken))
    assert all(each.job.arguments == {"n": each.index} for each in raised.value.failed[1:])
    assert numbers(queue) == [1]


def test_an_idempotent_job_may_be_repeated_with_equal_dicts(tasks, note):
    once = note.using(idempotency_key="i")
    tasks.enqueue_many([once.job({"a": 1, "b": 2})])
    assert once.enqueue(n={"b": 2, "a": 1}).duplicate


def test_a_recording_ignores_the_tracing_headers_of_a_hook():
    spans = itertools.count()
    tasks = Tasks("q", set_headers=lambda headers: headers.update({"Sentry-Trace": str(next(spans))}))
    once = tasks.task(name="note")(lambda: None).using(idempotency_key="i")
    with tasks.recording():
        assert [once.enqueue().duplicate for _ in range(2)] == [False, True]


def test_a_recording_sees_every_kind_of_job(tasks, note, queue):
    connection = object()
    once = note.using(idempotency_key="i")
    with tasks.recording() as enqueued:
        assert tasks.enqueue_many([note.job(0), note.using(transaction=connection).job(1), once.job(2)]) == 3
        assert once.enqueue(2).duplicate
    assert [(job.idempotency_key, job.transaction) for job in enqueued] == [(None, None), (None, connection), ("i", None), ("i", None)]
    assert numbers(queue) == []
