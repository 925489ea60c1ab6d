"""Workers and brokers that stop or die."""

import contextlib
import os
import re
import signal
import subprocess
import time

import celery
import pytest
from celery_rig import pools
from helpers import TIMEOUT, rows, wait, wait_until_consumed
from kombu.exceptions import OperationalError
from postgres import Postgres

from hqueue_sdk.testing import Broker


@pools("prefork")
def test_a_warm_shutdown_has_no_deadline(shop, pool):
    first = shop.worker(pool)
    result = shop.step.delay("long", is_held=True)
    shop.begun(1)
    first.process.terminate()
    shop.worker(pool)
    # The SDK's default drain timeout is 30 s.
    with pytest.raises(subprocess.TimeoutExpired):
        first.process.wait(35)
    shop.release()
    assert first.process.wait(TIMEOUT) == 0
    assert result.get(TIMEOUT) == "long+"
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["long"]
    assert re.search(r"max-run-time\W+7d", shop.broker.run("definitions", "celery"))


@pytest.mark.parametrize("acks_late", [True, False])
def test_a_warm_shutdown_does_not_repeat_a_task_that_is_on_its_way_to_a_child(shop, acks_late):
    shop.settings["task_acks_late"] = acks_late
    first = shop.worker("prefork", "-l", "DEBUG", concurrency=1)
    inspect = shop.app.control.inspect(timeout=TIMEOUT, limit=1)
    [child] = inspect.stats()["w0@test"]["pool"]["processes"]
    os.kill(child, signal.SIGSTOP)
    result = shop.step.delay("late")
    wait(lambda: inspect.stats()["w0@test"]["pool"]["writes"]["total"] == 1)
    first.process.terminate()
    first.expect("Stopping Pool")
    os.kill(child, signal.SIGCONT)
    assert first.process.wait(TIMEOUT) == 0
    shop.worker()
    assert result.get(TIMEOUT) == "late+"
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["late"]


@pools("threads", "gevent")
def test_a_shutdown_returns_prefetched_tasks_without_a_copy_or_an_attempt(shop, pool):
    shop.add_subscriber("--max-attempts", "1")
    shop.settings["worker_prefetch_multiplier"] = 4
    first = shop.worker(pool, concurrency=1)
    results = [shop.step.delay(name, is_held=True) for name in "abcd"]
    shop.begun(1)
    wait(lambda: shop.subscription()["workers"][0]["running"] == 4)
    first.process.terminate()
    first.expect("Warm shutdown")
    shop.worker(pool)
    shop.release()
    assert [each.get(TIMEOUT) for each in results] == ["a+", "b+", "c+", "d+"]
    assert first.process.wait(TIMEOUT) == 0
    wait_until_consumed(shop.broker, "celery")
    assert sorted(shop.begun()) == list("abcd")
    assert len(rows(shop.broker, "scan", "celery")) == 4


def test_a_cold_shutdown_returns_the_running_task(shop):
    first = shop.worker("prefork")
    result = shop.step.delay("long", is_held=True)
    wait(lambda: shop.app.control.inspect(timeout=TIMEOUT, limit=1).active()["w0@test"])
    shop.begun(1)
    first.process.send_signal(signal.SIGQUIT)
    first.process.wait(TIMEOUT)
    shop.release()
    shop.worker()
    wait(result.successful)
    assert shop.begun() == ["long", "long"]


def test_a_task_that_kills_its_child_runs_out_of_attempts(shop):
    """Only prefork has children."""
    shop.add_subscriber("--max-attempts", "2", "--retry-min", "20ms")
    shop.settings.update(task_reject_on_worker_lost=True, worker_lost_wait=1)
    shop.worker("prefork")
    shop.app.tasks["crash"].delay()
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["crash", "crash"]
    assert [each["topic"] for each in rows(shop.broker, "dlq", "list", "celery", "celery")] == ["crash"]
    assert (shop.step.s("a") | shop.step.s()).delay().get(TIMEOUT) == "a++"


@pools("gevent")
def test_the_task_of_a_killed_worker_runs_again(shop, pool):
    first = shop.worker(pool)
    wait_until_consumed(shop.broker, "celery")
    result = shop.app.tasks["show_redelivered"].delay(is_held=True)
    shop.begun(1)
    first.kill()
    shop.release()
    shop.worker(pool)
    result.get(TIMEOUT)
    assert shop.begun() == ["redelivered=False", "redelivered=True"]


@pytest.fixture
def cluster():
    with contextlib.closing(Postgres()) as postgres:
        arguments = ("broker", "--postgres", postgres.url)
        with Broker(*arguments) as first:
            # The first broker then owns the control queue.
            first.create_queue("celery.control")
            with Broker(*arguments) as second:
                yield first, second


@pools("prefork")
def test_a_failover_interrupts_no_task(cluster, shop, pool):
    first, second = cluster
    shop.settings.update(broker_url=f"{first.url},{second.address}", broker_transport_options={"retry_for": 60})
    worker = shop.worker(pool, concurrency=5)
    # One for each partition.
    held = [shop.step.apply_async([key, True], headers={"hq-key": key}) for key in "abcd"]
    shop.begun(4)
    assert first.address in second.run("locations", "celery")
    first.kill()
    assert (shop.step.s("e") | shop.step.s()).delay().get(TIMEOUT) == "e++"
    behind = [shop.step.apply_async([key.upper()], headers={"hq-key": key}) for key in "abcd"]
    shop.wait_for_pong()
    shop.release()
    assert [each.get(TIMEOUT) for each in held + behind] == [f"{name}+" for name in "abcdABCD"]
    wait_until_consumed(second, "celery")
    assert sorted(shop.begun()) == [*"ABCDabcde", "e+"]
    worker.stop()


def test_a_worker_waits_for_the_broker(shop):
    result = shop.step.delay("a")
    shop.broker.kill()
    shop.celery("worker", "--pool", "threads").expect("Cannot connect to hqueue://")
    shop.broker.start()
    assert result.get(TIMEOUT) == "a+"


@pools("threads")
def test_a_worker_keeps_its_slots_when_celery_reconnects(shop, pool):
    worker = shop.worker(pool, concurrency=3)
    shop.wait_for_pong()
    result = shop.step.delay("long", is_held=True)
    shop.begun(1)
    shop.app.control.broadcast("break_connection")
    # Celery 5.3 forgets which children are busy when it reconnects, so the repeat may wait in the child of the first run.
    wait(lambda: worker.output.count(f"[{result.id}] received") == 2)
    if pool != "prefork" or celery.VERSION >= (5, 7):
        shop.begun(2)
    wait(lambda: [each["slots"] for each in shop.subscription()["workers"]] == [3])
    shop.release()
    assert result.get(TIMEOUT) == "long+"
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["long", "long"]
    shop.wait_for_pong()
    worker.stop()


@pools("prefork")
@pytest.mark.parametrize("expires", [-1, None], ids=["expired", "rejected"])
def test_a_failing_backend_stops_neither_the_worker_nor_the_key(shop, pool, expires):
    if expires is None and celery.VERSION < (5, 7):
        pytest.skip("this version of Celery stores no result for a rejection")
    shop.worker(pool, concurrency=1)
    redis = shop.app.backend.client
    redis.acl_log_reset()
    redis.execute_command("ACL", "SETUSER", "default", "-publish")
    try:
        shop.app.tasks["reject"].apply_async([False], expires=expires, headers={"hq-key": "k"})
        wait(redis.acl_log)
    finally:
        redis.execute_command("ACL", "SETUSER", "default", "+publish")
    assert shop.step.apply_async(["next"], headers={"hq-key": "k"}).get(TIMEOUT) == "next+"


def test_the_first_send_of_a_child_waits_for_a_restart(shop):
    shop.settings.update(task_publish_retry=False, broker_connection_timeout=0.1)
    shop.worker("prefork", concurrency=1)
    result = (shop.step.s("a", is_held=True) | shop.step.s()).delay()
    shop.begun(1)
    shop.broker.kill()
    shop.release()
    time.sleep(5)
    shop.broker.start()
    assert result.get(TIMEOUT) == "a++"


@pools("prefork")
def test_a_retry_and_a_chain_wait_for_space(shop, pool):
    """A full queue gives the same error as a full disk."""
    retried = shop.step.delay("a", retries=1)
    chained = (shop.step.s("b") | shop.step.s()).delay()
    shop.broker.run("alter", "celery", "--max-bytes", "1KB", "--yes")
    shop.settings["task_publish_retry"] = False
    worker = shop.worker(pool)
    wait(lambda: worker.output.count("is waiting for space") >= 2 or retried.ready())
    shop.broker.run("alter", "celery", "--max-bytes", "none")
    assert [retried.get(TIMEOUT), chained.get(TIMEOUT)] == ["a+", "b++"]
    wait_until_consumed(shop.broker, "celery")
    assert sorted(shop.begun()) == ["a", "a", "b", "b+"]
    assert rows(shop.broker, "dlq", "list", "celery", "celery") == []


def test_a_client_does_not_wait_for_space(shop):
    @shop.app.task(shared=False)
    def send():
        shop.step.delay("a" * 1000)

    shop.broker.run("create", "celery", "--max-bytes", "1KB")
    with pytest.raises(OperationalError, match="queue celery is full"):
        send()
    with pytest.raises(OperationalError, match="queue celery is full"):
        send.apply(throw=True)
