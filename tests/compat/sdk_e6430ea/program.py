"""A program that uses what commit e6430ea added to the Python SDK. Frozen: do not edit.

The worker command imports this file too, for the tasks of `shop`.
"""

import asyncio
import functools
import os
import subprocess
import sys
import time
from collections.abc import Callable, MutableMapping
from datetime import timedelta
from pathlib import Path
from typing import Any
from uuid import UUID

import hqueue_sdk as sdk
import pytest
from hqueue_sdk.tasks import Tasks, current_message
from hqueue_sdk.testing import Broker

HERE = Path(__file__).parent
# Only a failing run waits this long.
WAIT = 100
CUSTOMER = {"id": UUID(int=7), "name": "ann"}


def set_headers(headers: MutableMapping[str, Any]) -> None:
    headers["traceparent"] = os.urandom(8).hex()


shop = Tasks("shop", partitions=1, set_headers=set_headers, dedup_window=timedelta(hours=1))


@shop.task(name="export", slots=1, attempts=2, retry_min=0.001)
def export(customer: dict[str, Any]) -> None:
    message = current_message()
    if message.attempt == 1:
        raise RuntimeError("on purpose")
    assert customer == CUSTOMER
    assert message.may_have_run
    assert "traceparent" in message.headers
    assert shop.status(message.job_id).state == "running"


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_the_status_follows_a_job(hqueue_broker: Broker, tmp_path: Path) -> None:
    once = export.using(idempotency_key="export-7")
    job_id = once.enqueue(CUSTOMER).job_id
    assert job_id is not None
    assert once.enqueue(CUSTOMER).job_id == job_id
    assert asyncio.run(shop.astatus(job_id)).state == "queued"

    health = tmp_path / "health"
    command = [sys.executable, "-m", "hqueue_sdk.tasks", "program:shop", f"--health-file={health}", "--log-level=info", "--log-jobs"]
    with subprocess.Popen(command, cwd=HERE, stderr=subprocess.PIPE, text=True) as worker:
        try:
            wait_until(lambda: shop.status(job_id).state in ("succeeded", "dead"))
            wait_until(health.exists)
            worker.terminate()
            assert job_id in worker.communicate(timeout=WAIT)[1]
        finally:
            worker.kill()

    status: sdk.JobStatus = shop.status(job_id)
    assert (status.state, status.attempts, status.error, status.subscriber) == ("succeeded", 2, None, "tasks")
    assert None not in (status.worker, status.started_at, status.finished_at)
    with sdk.connect(hqueue_broker.url) as client:
        assert client.queue("shop").job_status(job_id, "tasks").state == "succeeded"


def test_a_delayed_job_is_cancelled(hqueue_broker: Broker) -> None:
    receipt = export.using(name="trial", delay=3600).enqueue(CUSTOMER)
    assert shop.status(receipt.job_id).due_at is not None
    with sdk.connect(hqueue_broker.url) as client:
        assert client.queue("shop").explain(receipt).outcome == "scheduled"
    assert shop.cancel("trial")
    status = shop.status(receipt.job_id)
    assert (status.state, status.reason) == ("skipped", "cancelled")


def test_arguments_arrive_by_name_and_unconverted() -> None:
    def greet(customer: UUID) -> None:
        pass

    @functools.wraps(greet)
    def wrapper(*args: Any, **kwargs: Any) -> object:
        return args, kwargs

    tasks = Tasks("called", convert_strings=False, arguments_by_name=True)
    text = str(CUSTOMER["id"])
    assert tasks.task(name="greet")(wrapper).call(text) == ((), {"customer": text})


@pytest.mark.parametrize("program", ["django_program.py", "celery_program.py"])
def test_frameworks(program: str, hqueue_broker: Broker, tmp_path: Path) -> None:
    environment = {**os.environ, "HQUEUE_CONNECT": hqueue_broker.url}
    subprocess.run([sys.executable, HERE / program], cwd=tmp_path, env=environment, check=True, timeout=WAIT)
