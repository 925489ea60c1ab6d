"""What is particular to Python about job ids and their status. sdk/conformance has the rules that all SDKs share."""

import asyncio
import copy
import dataclasses
import json
import pickle
from datetime import UTC, datetime
from typing import Any

import pytest

from hqueue_sdk import Client, JobStatus, Message, MessageId, Queue, Receipt, aio
from hqueue_sdk.tasks import Tasks
from hqueue_sdk.testing import Broker


def mail() -> None: ...


@pytest.mark.parametrize(
    ("receipt", "job_id"),
    [
        (Receipt(3, MessageId(1700000000000, 12)), "3-1700000000000-12"),
        (Receipt(3, None, handle="0a1b", replaced=True), "0a1b"),
        (Receipt(-1, None), None),
    ],
)
def test_a_copied_or_serialised_receipt_keeps_its_job_id(receipt: Receipt, job_id: str | None) -> None:
    fields = dataclasses.asdict(receipt)
    for each in (pickle.loads(pickle.dumps(receipt)), copy.copy(receipt), copy.deepcopy(receipt), Receipt(**fields)):
        assert (each, hash(each), each.job_id) == (receipt, hash(receipt), job_id)
    assert dataclasses.replace(receipt, duplicate=True).job_id == job_id
    assert json.loads(json.dumps(fields))["job_id"] == job_id
    assert f"job_id={job_id!r}" in repr(receipt)


def test_a_message_derives_its_job_id_unless_a_test_assigns_one() -> None:
    message = Message("t", "v")
    before = dict(vars(message))
    assert message.job_id == "0-0-0"
    assert vars(message) == before
    message.job_id = "mine"
    assert message.job_id == "mine"


def test_blocking_and_async_calls_give_the_same_status(broker: Broker, client: Client) -> None:
    async def ask() -> list[JobStatus]:
        async with aio.connect(broker.url) as other:
            return [await tasks.astatus(job_id), await other.queue("q").job_status(job_id, "tasks")]

    tasks = Tasks("q", client=client)
    job_id = tasks.task(mail).using(delay=3600).enqueue().job_id
    status = tasks.status(job_id)
    assert f"{status.state}" == "scheduled"
    assert status.due_at > datetime.now(UTC)
    assert asyncio.run(ask()) == [status, status]


def test_explain_passes_on_the_outcome(broker: Broker, queue: Queue) -> None:
    broker.run("add_subscriber", "q", "s")
    broker.run("pause", "q", "s")
    explanation = queue.explain(queue.put("t", "v"))
    assert [(each.outcome, each.outcome_reason) for each in (explanation, explanation["s"])] == [("queued", "paused")] * 2


def test_a_mistake_names_the_argument(client: Client) -> None:
    tasks = Tasks("q", client=client)
    mistakes: dict[Any, type[Exception]] = {None: TypeError, 17: TypeError, Receipt(0, MessageId(1)): TypeError, "": ValueError}
    for job_id, error in mistakes.items():
        for call in (tasks.status, tasks.queue.job_status):
            with pytest.raises(error, match="job_id"):
                call(job_id)
        with tasks.recording(), pytest.raises(error, match="job_id"):
            tasks.status(job_id)


def test_a_recording_needs_no_broker() -> None:
    tasks = Tasks("q")
    task = tasks.task(mail)
    with tasks.recording():
        assert tasks.status(task.enqueue().job_id) == JobStatus(state="unknown", reason="recording")
        assert asyncio.run(tasks.astatus(task.using(delay=1).enqueue().job_id)).state == "unknown"
