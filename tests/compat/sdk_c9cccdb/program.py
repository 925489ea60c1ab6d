"""A program that uses what commit c9cccdb added to the Python SDK. Frozen: do not edit."""

import asyncio
import contextlib
import subprocess
import sys
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path

import hqueue_sdk as sdk
from hqueue_sdk import aio
from hqueue_sdk.tasks import (
    Cancelled,
    Enqueued,
    Enqueuer,
    Recording,
    Task,
    Tasks,
    current_message,
)
from hqueue_sdk.testing import Broker

# Only a failing run waits this long.
WAIT = 60
# These keep delayed puts and schedules from becoming due during the run.
LATER = timedelta(hours=1)
LEAP_DAY = "0 3 29 2 *"
ZONE = "Europe/Berlin"


def test_named_puts(hqueue_broker: Broker) -> None:
    with sdk.connect(hqueue_broker.url) as client:
        queue = client.ensure_queue("q", partitions=1, ttl=86400)
        assert not queue.put("t", "a", key="k", name="n", every=LATER).replaced
        assert queue.put("t", "b", key="k", name="n", delay=LATER, if_pending="keep").duplicate
        receipt = queue.put("t", "c", key="k", name="n", cron=LEAP_DAY, time_zone=ZONE, if_pending="replace")
        assert receipt.replaced
        assert tuple(receipt) == (0, None, False, receipt.handle)
        assert queue.cancel(name="n", key="k")
        assert not queue.cancel(name="n", key=b"k")


def test_explanations(hqueue_broker: Broker) -> None:
    with sdk.connect(hqueue_broker.url) as client:
        queue = client.ensure_queue("q", partitions=1, ttl=86400)
        hqueue_broker.run("add_subscriber", "q", "s")
        receipt = queue.put("t", "a")
        explanation: sdk.Explanation = queue.explain(partition=0, id=receipt.id)
        assert (explanation.state, explanation.partition, explanation.id) == ("stored", 0, receipt.id)
        standings: dict[str, sdk.MessageStanding] = queue.explain(receipt)
        assert standings["s"].state == "waiting"

        due = datetime.now().astimezone().replace(microsecond=0) + LATER
        handle = queue.put("t", "b", deliver_at=due).handle
        assert handle is not None
        delayed = queue.explain(handle)
        assert (delayed.state, delayed.deliver_at) == ("delayed", due)
        assert delayed.text
        assert queue.cancel(handle=handle)

    standing = sdk.MessageStanding(
        state="waiting",
        text="text",
        reason="retrying",
        time=due,
        endpoint="worker",
        attempts=1,
        last_error="error",
        behind=receipt.id,
        ahead=2,
        wait_seconds=1.5,
        letter_id=receipt.id,
    )
    assert (standing.text, standing.reason, standing.endpoint, standing.last_error) == ("text", "retrying", "worker", "error")
    assert (standing.time, standing.attempts, standing.ahead, standing.wait_seconds) == (due, 1, 2, 1.5)
    assert standing.behind == standing.letter_id


async def use_asyncio(url: str) -> None:
    async with aio.connect(url) as client:
        queue = await client.ensure_queue("q", partitions=1, ttl=86400)
        await queue.put("t", "a", key="k", name="n", every=LATER.total_seconds())
        assert (await queue.put("t", "b", key="k", name="n", cron=LEAP_DAY, time_zone=ZONE, if_pending="replace")).replaced
        assert await queue.cancel(name="n", key="k")
        delayed = await queue.put("t", "c", delay=LATER)
        assert (await queue.explain(delayed)).state == "delayed"
        assert await queue.cancel(handle=delayed.handle)
        stored = await queue.put("t", "d")
        assert (await queue.explain(partition=0, id=stored.id)).state == "stored"


def test_asyncio(hqueue_broker: Broker) -> None:
    asyncio.run(asyncio.wait_for(use_asyncio(hqueue_broker.url), WAIT))


def greet(to: str) -> str:
    return f"hello {to}"


def test_recording_tasks() -> None:
    tasks = Tasks(queue="jobs")
    task: Task[[str], str] = tasks.task(greet)
    assert (task.name, task("ann")) == ("greet", "hello ann")
    due = datetime.now().astimezone() + LATER
    reminder: Enqueuer[[str]] = task.using(key="k", headers={"h": "v"}, delay=LATER, name="n", if_pending="keep")
    recording: Recording
    with tasks.recording() as recording:
        reminder.enqueue("a")
        asyncio.run(task.using(deliver_at=due).aenqueue("b"))
        task.using(name="cron", cron=LEAP_DAY, time_zone=ZONE).enqueue("c")
        task.using(name="every", every=LATER).enqueue("d")
        assert tasks.cancel(name="n", key="k")
        assert asyncio.run(tasks.acancel(name="cron", key=None))
    assert recording == [
        Enqueued(task="greet", arguments={"to": "a"}, key="k", headers={"h": "v"}, delay=LATER, name="n", if_pending="keep"),
        Enqueued(task="greet", arguments={"to": "b"}, deliver_at=due),
        Enqueued(task="greet", arguments={"to": "c"}, name="cron", cron=LEAP_DAY, time_zone=ZONE),
        Enqueued(task="greet", arguments={"to": "d"}, name="every", every=LATER),
    ]
    assert recording.cancelled == [Cancelled(name="n", key="k"), Cancelled(name="cron")]


def test_running_tasks(hqueue_broker: Broker) -> None:
    seen: list[object] = []

    @contextlib.contextmanager
    def around(message: sdk.Message) -> Iterator[None]:
        seen.append(message.topic)
        yield

    with sdk.connect(hqueue_broker.url) as client:
        tasks = Tasks("jobs", client=client, partitions=1, ttl=timedelta(days=1), retry_for=WAIT, around=around)

        @tasks.task(name="send-mail", attempts=3)
        def send(to: str) -> None:
            seen.append((to, current_message().id))

        @tasks.task
        async def finish() -> None:
            tasks.stop()

        tasks.task(name="cron", cron=LEAP_DAY, time_zone=ZONE)(lambda: None)
        tasks.task(name="every", every=LATER)(lambda: None)
        receipt = send.using(key="k").enqueue(to="ann")
        # A job as the release stored it.
        tasks.queue.put("finish", "{}", key="k")
        tasks.run(concurrency=1, drain_timeout=WAIT, options={"retry-max": "5m"})
        assert seen == ["send-mail", ("ann", receipt.id), "finish"]
        assert tasks.state is sdk.State.STOPPED


def test_django(hqueue_broker: Broker) -> None:
    command = [sys.executable, str(Path(__file__).with_name("django_program.py")), hqueue_broker.url]
    subprocess.run(command, check=True, timeout=WAIT)
    with sdk.connect(hqueue_broker.url) as client:
        [job] = client.queue("shop-mail").scan()
        assert job.topic == "__main__.welcome"
        assert "django-task-id" in job.headers
