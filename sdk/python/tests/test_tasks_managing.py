"""What is particular to Python about managing jobs. sdk/conformance has the rules that all SDKs share."""

import asyncio
import contextlib
import math
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from helpers import TIMEOUT, reserve_port, wait
from relay import Relay

from hqueue_sdk import Client, JobStatus, Message
from hqueue_sdk.tasks import JobCounts, Tasks, current_message
from hqueue_sdk.testing import Broker


def mail(to: str = "") -> None: ...


def test_the_async_methods(client: Client) -> None:
    async def manage() -> None:
        await tasks.apause("mail")
        assert (await tasks.acounts("mail")).is_paused
        await tasks.aunpause("mail")
        assert not (await tasks.acounts("mail")).is_paused
        assert sorted([job.job_id async for job in tasks.ajobs("queued")]) == sorted(ids)
        assert await tasks.aretry_job(later)
        with pytest.raises(TimeoutError, match="still queued"):
            await tasks.await_job(ids[0], timedelta(0))
        await tasks.acancel_job(ids[0])
        assert (await tasks.await_job(ids[0], math.inf)).reason == "cancelled"

    tasks = Tasks("q", client=client)
    task = tasks.task(mail)
    ids = tasks.enqueue_many_with_ids([task.job()] * 101)
    later = task.using(delay=3600).enqueue().job_id
    asyncio.run(manage())


def test_a_listed_job_has_text_even_if_a_character_was_cut(client: Client) -> None:
    tasks = Tasks("q", client=client)
    job_id = tasks.task(mail).using(key="acme").enqueue("é" * 200).job_id
    [job] = tasks.jobs("queued", task="mail", key=b"acme")
    assert (job.job_id, job.task, job.key, job.status.state) == (job_id, "mail", "acme", "queued")
    assert job.arguments.startswith('{"to":"éé')
    assert len(job.arguments) < 200
    assert abs(datetime.now(UTC) - job.queued_at) < timedelta(hours=1)


def test_many_waits_share_a_few_connections_and_hold_up_no_other_call(broker: Broker) -> None:
    async def wait_together() -> list[JobStatus]:
        waits = asyncio.gather(*(tasks.await_job(job_id, TIMEOUT) for _ in range(100)))
        await asyncio.to_thread(wait, lambda: sum(pipe.methods.count("awaitJob") for pipe in relay.pipes) >= 100)
        await task.aenqueue()
        assert not waits.done()
        await tasks.acancel_job(job_id)
        return await waits

    with contextlib.closing(Relay(broker.address)) as relay, Client(f"hqueue://{relay.address}") as client:
        tasks = Tasks("q", client=client)
        task = tasks.task(mail)
        job_id = task.enqueue().job_id
        assert {status.state for status in asyncio.run(wait_together())} == {"skipped"}
        carrying = relay.carrying("awaitJob")
        assert 4 <= len(carrying) < 20
        for pipe in carrying:
            assert set(pipe.methods[pipe.methods.index("awaitJob") :]) == {"awaitJob"}


def test_a_wait_without_a_broker_ends_at_its_timeout() -> None:
    with reserve_port() as port, Client(f"hqueue://127.0.0.1:{port.getsockname()[1]}") as client, pytest.raises(TimeoutError, match="no broker"):
        Tasks("q", client=client, retry_for=60).wait("0-1-0", timeout=0)


@pytest.mark.parametrize("timeout", [-1, math.nan, None, "5s"])
def test_an_invalid_timeout_is_refused(timeout: Any) -> None:
    with pytest.raises(ValueError, match="timeout"):
        Tasks("q").wait("0-1-0", timeout)


def test_a_task_is_selected_by_a_name_that_is_not_empty(client: Client) -> None:
    """An empty name must not pause every task."""
    tasks = Tasks("q", client=client)
    for call in (tasks.pause, tasks.unpause, tasks.counts, lambda task: list(tasks.jobs("dead", task))):
        with pytest.raises(ValueError, match="task is empty"):
            call("")
        with pytest.raises(TypeError, match="task must be str"):
            call(mail)


def test_a_recording_needs_no_broker() -> None:
    with reserve_port() as port, Client(f"hqueue://127.0.0.1:{port.getsockname()[1]}") as client:
        tasks = Tasks("q", client=client, retry_for=0)
        with tasks.recording():
            job_id = tasks.task(mail).enqueue().job_id
            assert tasks.wait(job_id) == JobStatus(state="unknown", reason="recording")
            assert (list(tasks.jobs("queued")), tasks.retry_job(job_id)) == ([], False)
            tasks.pause("mail")
            assert (tasks.counts(), tasks.counts("mail")) == (JobCounts(scheduled=0), JobCounts(is_paused=True))
            asyncio.run(tasks.aunpause("mail"))
            assert asyncio.run(tasks.acounts("mail")) == JobCounts()


def test_a_message_outside_a_worker_is_not_a_last_attempt() -> None:
    assert (current_message().is_last_attempt, Message("t", "v").is_last_attempt) == (False, False)
