"""Without `task_acks_late`, a task holds its key until it has ended, however it ends."""

import signal

import pytest
from celery_rig import Shop, pools
from helpers import TIMEOUT, wait, wait_until_consumed

import hqueue_sdk

KEY = {"hq-key": "k"}


@pytest.fixture(autouse=True)
def default_settings(shop: Shop) -> None:
    shop.settings.update(task_acks_late=False, worker_prefetch_multiplier=4)


def states(shop: Shop) -> list[tuple[str, str]]:
    """Returns the state of each job, and the type of its error."""
    wait_until_consumed(shop.broker, "celery")
    with hqueue_sdk.connect(shop.broker.url) as client, client.queue("celery").scan() as messages:
        statuses = [client.queue("celery").job_status(each.job_id) for each in messages]
    return [(each.state, (each.error or "").partition(":")[0]) for each in statuses]


@pools("prefork", "threads")
def test_every_outcome_frees_the_key(shop: Shop, pool: str) -> None:
    end = shop.app.tasks["end"]
    for how in ["return", "raise", "ignore", "retry"]:
        end.apply_async([how], headers=KEY)
    end.apply_async(["return"], headers=KEY, expires=0.001)
    worker = shop.worker(pool)
    assert states(shop) == [("succeeded", ""), ("dead", "KeyError"), ("unknown", ""), ("dead", "OSError"), ("unknown", ""), ("succeeded", "")]
    assert worker.output.count("] received") == 6


def test_a_time_limit_and_a_lost_child_free_the_key(shop: Shop) -> None:
    shop.settings["worker_lost_wait"] = 1
    shop.step.apply_async(["slow", True], time_limit=1, headers=KEY)
    shop.app.tasks["crash"].apply_async(headers=KEY)
    shop.step.apply_async(["next"], headers=KEY)
    shop.worker("prefork")
    assert states(shop) == [("dead", "TimeLimitExceeded"), ("dead", "WorkerLostError"), ("succeeded", "")]
    assert shop.begun() == ["slow", "crash", "next"]


def test_a_soft_time_limit_keeps_the_key_while_the_task_cleans_up(shop: Shop) -> None:
    shop.app.tasks["clean_up"].apply_async(soft_time_limit=1, headers=KEY)
    shop.step.apply_async(["next"], headers=KEY)
    shop.worker("prefork")
    shop.begun(1)
    shop.step.apply_async(["other"], countdown=1).get(TIMEOUT)
    shop.release()
    assert shop.begun(3) == ["cleaning up", "other", "next"]


def test_terminating_a_task_frees_the_key(shop: Shop) -> None:
    first = shop.step.apply_async(["first", True], headers=KEY)
    second = shop.step.apply_async(["second"], headers=KEY)
    shop.worker("prefork")
    shop.wait_for_pong()
    shop.begun(1)
    first.revoke(terminate=True)
    assert second.get(TIMEOUT) == "second+"
    assert shop.begun() == ["first", "second"]


@pools("prefork", "threads")
def test_a_warm_shutdown_repeats_no_task(shop: Shop, pool: str) -> None:
    shop.step.apply_async(["first", True], headers=KEY)
    shop.step.apply_async(["second"], headers=KEY)
    old = shop.worker(pool)
    shop.begun(1)
    old.process.terminate()
    old.expect("Warm shutdown")
    shop.worker(pool)
    shop.release()
    assert old.process.wait(TIMEOUT) == 0
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["first", "second"]


@pytest.mark.parametrize("stop", [signal.SIGQUIT, signal.SIGKILL], ids=["cold-shutdown", "killed"])
def test_an_interrupted_task_runs_again_before_the_next(shop: Shop, stop: signal.Signals) -> None:
    shop.step.apply_async(["first", True], headers=KEY)
    shop.step.apply_async(["second"], headers=KEY)
    old = shop.worker("prefork")
    wait(lambda: shop.app.control.inspect(timeout=TIMEOUT, limit=1).active()["w0@test"])
    shop.begun(1)
    if stop is signal.SIGKILL:
        old.kill()
    else:
        old.process.send_signal(stop)
        old.process.wait(TIMEOUT)
    shop.release()
    shop.worker()
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["first", "first", "second"]
