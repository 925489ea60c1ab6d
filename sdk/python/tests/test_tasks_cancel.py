"""Cancelling a job by its id."""

import asyncio
import contextlib
import queue
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from helpers import TIMEOUT, wait
from relay import Relay

from hqueue_sdk import BrokerError, Client, ErrorCode, UnsupportedError, current_job
from hqueue_sdk.tasks import Tasks
from hqueue_sdk.testing import Broker

CANCELLED = ("skipped", "cancelled")
NO_REASON = 0


def mail() -> None: ...


def outcome(tasks: Tasks, job_id: str) -> tuple[str, str | None]:
    status = tasks.status(job_id)
    return status.state, status.reason


@pytest.fixture(params=["blocking", "async"])
def call(request: pytest.FixtureRequest) -> Callable[[Tasks, str, Any], bool]:
    if request.param == "blocking":
        return lambda tasks, method, argument: getattr(tasks, method)(argument)
    return lambda tasks, method, argument: asyncio.run(getattr(tasks, f"a{method}")(argument))


@pytest.fixture(params=["broker", "recording"])
def tasks(request: pytest.FixtureRequest) -> Iterator[Tasks]:
    if request.param == "broker":
        yield Tasks("q", client=request.getfixturevalue("client"))
    else:
        recorded = Tasks("q")
        with recorded.recording():
            yield recorded


def test_running_and_queued_jobs_are_cancelled_and_a_finished_one_is_not(client: Client, call: Callable[..., bool]) -> None:
    tasks = Tasks("q", client=client)
    started: queue.SimpleQueue[str] = queue.SimpleQueue()

    @tasks.task
    def step(tag: str) -> None:
        started.put(tag)
        if tag == "running":
            wait(lambda: current_job().is_abandoned)

    running, queued, last = tasks.enqueue_many_with_ids([step.using(key="k").job(tag) for tag in ("running", "queued", "last")])
    worker = threading.Thread(target=tasks.run)
    worker.start()
    try:
        assert started.get(timeout=TIMEOUT) == "running"
        for job_id in (queued, running):
            assert call(tasks, "cancel_job", job_id) is True
            assert outcome(tasks, job_id) == CANCELLED
        assert started.get(timeout=TIMEOUT) == "last"
        wait(lambda: tasks.status(last).state == "succeeded")
        assert call(tasks, "cancel_job", last) is False
    finally:
        tasks.stop()
        worker.join()
    assert started.empty()


def test_a_cancel_can_be_repeated_and_frees_the_name(tasks: Tasks, call: Callable[..., bool]) -> None:
    task = tasks.task(mail)
    unwanted, wanted = tasks.enqueue_many_with_ids([task.using(name=name, delay=3600).job() for name in ("unwanted", "wanted")])
    assert [call(tasks, "cancel_job", unwanted) for _ in range(2)] == [True, True]
    assert outcome(tasks, unwanted) == CANCELLED
    assert outcome(tasks, wanted) != CANCELLED
    assert [tasks.cancel("unwanted"), tasks.cancel("wanted")] == [False, True]


def test_a_schedule_is_cancelled_only_by_its_name(tasks: Tasks) -> None:
    job_id = tasks.task(mail).using(name="yearly", cron="@yearly").enqueue().job_id
    with pytest.raises(BrokerError) as raised:
        tasks.cancel_job(job_id)
    assert raised.value.code is ErrorCode.WRONG_STATE
    assert tasks.cancel("yearly") is True


def test_an_id_that_is_empty_or_not_a_string_is_refused(tasks: Tasks, call: Callable[..., bool]) -> None:
    for job_id, error in {None: TypeError, 17: TypeError, "": ValueError}.items():
        with pytest.raises(error, match="job_id"):
            call(tasks, "cancel_job", job_id)


def test_the_broker_refuses_a_malformed_id(client: Client) -> None:
    with pytest.raises(BrokerError, match="invalid job id") as raised:
        Tasks("q", client=client).cancel_job("trial")
    assert raised.value.code is ErrorCode.INVALID


def test_an_uncertain_failure_is_retried_and_an_unknown_method_is_reported(broker: Broker) -> None:
    with contextlib.closing(Relay(broker.address)) as relay, Client(relay.address) as client:
        tasks = Tasks("q", client=client)
        job_id = tasks.task(mail).using(delay=3600).enqueue().job_id
        relay.hidden = {"cancelJob"}
        with pytest.raises(UnsupportedError, match="Upgrade the broker"):
            tasks.cancel_job(job_id)
        relay.hidden = set()
        relay.refusals = [(ErrorCode.BUSY, NO_REASON)] * 2
        assert tasks.cancel_job(job_id) is True
        assert sum(pipe.methods.count("cancelJob") for pipe in relay.pipes) >= 4


def test_a_recording_lists_every_id_and_cancels_only_its_own_jobs() -> None:
    tasks = Tasks("q")
    task = tasks.task(mail)
    with tasks.recording() as recording:
        once = task.using(idempotency_key="i")
        ids = [once.enqueue().job_id, "0-1700000000000-0"]
        assert [tasks.cancel_job(job_id) for job_id in ids] == [True, False]
        assert once.enqueue().duplicate
        assert [tasks.status(job_id).state for job_id in ids] == ["skipped", "unknown"]
    assert (recording.cancelled_jobs, recording.cancelled) == (ids, [])
