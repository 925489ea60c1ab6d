"""A task that the broker cancels while Celery has it reserved."""

from typing import Any

import pytest
from celery_rig import POOLS, Shop
from helpers import TIMEOUT, rows, wait, wait_until_consumed

import hqueue_sdk

ALL_POOLS = pytest.mark.parametrize("pool", [*POOLS, "solo"])


def job_of(shop: Shop, task: Any) -> str:
    with hqueue_sdk.connect(shop.broker.url) as client, client.queue("celery").scan() as messages:
        return next(each.job_id for each in messages if task.id.encode() in each.value)


def prefetch(shop: Shop, name: str) -> Any:
    """Sends a task, and waits until the worker has it."""
    task = shop.step.delay(name)
    job = job_of(shop, task)
    with hqueue_sdk.connect(shop.broker.url) as client:
        wait(lambda: client.queue("celery").job_status(job, "celery").state == "running")
    return task


def cancel(shop: Shop, task: Any) -> None:
    shop.broker.run("cancel", "celery", job_of(shop, task), "--subscriber", "celery")


@ALL_POOLS
@pytest.mark.parametrize("acks_late", [True, False])
def test_a_cancelled_task_does_not_start_and_frees_its_slot(shop: Shop, pool: str, acks_late: bool) -> None:
    shop.settings |= {"task_acks_late": acks_late, "worker_prefetch_multiplier": 2}
    worker = shop.worker(pool, concurrency=1)
    # With a key, it holds one of the two slots even without `task_acks_late`.
    shop.step.apply_async(["slow", True], headers={"hq-key": "slow"})
    shop.begun(1)
    unwanted = []
    for count in (1, 2):
        unwanted.append(prefetch(shop, "unwanted"))
        if count == 1 and pool != "solo":
            worker.expect(f"[{unwanted[0].id}] received")
        cancel(shop, unwanted[-1])
        wait(lambda count=count: worker.output.count("a job was given up") == count)
    wanted = prefetch(shop, "wanted")
    shop.release()
    assert wanted.get(TIMEOUT) == "wanted+"
    wait_until_consumed(shop.broker, "celery")
    if pool != "solo":
        shop.wait_for_pong()
        wait(lambda: shop.app.control.inspect(timeout=5, limit=1).reserved() == {"w0@test": []})
    worker.stop()
    assert shop.begun() == ["slow", "wanted"]
    for task in unwanted:
        assert task.state == "PENDING"
        assert rows(shop.broker, "job", "celery", job_of(shop, task), "--subscriber", "celery")[0]["reason"] == "cancelled"
    assert "ERROR" not in worker.output
    assert "Traceback" not in worker.output


def test_a_task_that_waits_inside_the_prefork_pool_does_not_start(shop: Shop) -> None:
    shop.settings |= {"worker_pool_putlocks": False, "worker_prefetch_multiplier": 2}
    worker = shop.worker("prefork", concurrency=1)
    shop.step.delay("slow", True)
    shop.begun(1)
    unwanted = prefetch(shop, "unwanted")
    worker.expect(f"[{unwanted.id}] received")
    cancel(shop, unwanted)
    wanted = prefetch(shop, "wanted")
    shop.release()
    assert wanted.get(TIMEOUT) == "wanted+"
    worker.stop()
    assert shop.begun() == ["slow", "wanted"]


@ALL_POOLS
def test_a_task_that_times_out_before_it_starts_runs_once_when_it_comes_again(shop: Shop, pool: str) -> None:
    shop.settings |= {"task_acks_late": False, "worker_prefetch_multiplier": 3}
    worker = shop.worker(pool, concurrency=1)
    shop.step.delay("slow", True)
    shop.begun(1)
    late = prefetch(shop, "late")
    job = job_of(shop, late)
    shop.broker.run("set_subscriber", "celery", "celery", "--max-run-time", "1s")
    worker.expect(f"(job {job})")
    shop.broker.run("set_subscriber", "celery", "celery", "--max-run-time", "7d")
    assert late.state == "PENDING"
    shop.release()
    assert late.get(TIMEOUT) == "late+"
    wait_until_consumed(shop.broker, "celery")
    worker.stop()
    assert shop.begun().count("late") == 1
