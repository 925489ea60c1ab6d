"""Remote commands, events and purging."""

import time

import celery
import pytest
from celery.exceptions import TaskRevokedError
from celery_rig import pools
from helpers import TIMEOUT, rows, wait, wait_until_consumed
from kombu.exceptions import ChannelError


@pools("prefork", "gevent")
def test_revoke(shop, pool):
    before_start = shop.step.delay("revoked before the start")
    before_start.revoke()
    # A new worker must not obey this.
    shop.app.control.shutdown()
    shop.worker(pool)
    shop.wait_for_pong()
    assert shop.app.control.revoke("id", reply=True, limit=1, timeout=TIMEOUT)
    after_start = shop.step.apply_async(["revoked after the start"], task_id="id")
    wait_until_consumed(shop.broker, "celery")
    assert (before_start.state, after_start.state, shop.begun()) == ("REVOKED", "REVOKED", [])
    # Celery cannot terminate a thread, nor a greenlet in its oldest supported version.
    if pool == "prefork" or (pool == "gevent" and celery.VERSION >= (5, 7)):
        running = shop.step.delay("terminated", is_held=True)
        shop.begun(1)
        running.revoke(terminate=True)
        with pytest.raises(TaskRevokedError):
            running.get(TIMEOUT)
        wait_until_consumed(shop.broker, "celery")
    assert shop.step.delay("a").get(TIMEOUT) == "a+"


@pools("threads")
def test_events(shop, pool):
    shop.settings.update(task_send_sent_event=True, event_exchange="shop-events")
    tasks = []
    workers = []
    with shop.app.connection() as connection:
        of_tasks = shop.app.events.Receiver(connection, {"*": tasks.append}, routing_key="task.#")
        of_workers = shop.app.events.Receiver(connection, {"*": workers.append}, routing_key="worker.offline")
        with of_tasks.consumer_context(wakeup=False) as (first, *_), of_workers.consumer_context(wakeup=False) as (second, *_):
            worker = shop.worker(pool, "--task-events")
            result = shop.step.delay("a")
            while len(tasks) < 4:
                first.drain_events(timeout=TIMEOUT)
            worker.stop()
            second.drain_events(timeout=TIMEOUT)
    assert sorted(each["type"] for each in tasks) == ["task-received", "task-sent", "task-started", "task-succeeded"]
    assert {each["uuid"] for each in tasks} == {result.id}
    assert [(each["type"], each["hostname"]) for each in workers] == [("worker-offline", "w0@test")]
    assert rows(shop.broker, "status", "celery.control")[0]["subscriptions"] == []


@pools("gevent")
def test_a_worker_stops_and_resumes_consuming(shop, pool):
    shop.worker(pool)
    shop.wait_for_pong()
    running = shop.step.delay("running", is_held=True)
    shop.begun(1)
    shop.app.control.cancel_consumer("celery")
    wait(lambda: shop.app.control.inspect(timeout=TIMEOUT, limit=1).active_queues() == {"w0@test": []})
    waiting = shop.step.delay("waiting")
    # More commands than a follower has pages.
    for _ in range(12):
        shop.wait_for_pong()
    assert shop.begun() == ["running"]
    shop.app.control.add_consumer("celery")
    waiting.get(TIMEOUT)
    shop.release()
    running.get(TIMEOUT)
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["running", "waiting"]


def test_size_and_purge(shop):
    def size():
        with shop.app.connection() as connection:
            return connection.default_channel.queue_declare("celery", passive=True).message_count

    def fill_and_purge():
        for countdown in (None, None, 3600):
            shop.step.apply_async(["purged"], countdown=countdown)
        assert size() == 2
        assert shop.app.control.purge() == 3
        wait(lambda: size() == 0)
        assert rows(shop.broker, "delayed", "list", "celery") == []

    with pytest.raises(ChannelError, match="NOT_FOUND"):
        size()
    assert shop.app.control.purge() == 0
    fill_and_purge()
    worker = shop.worker()
    shop.step.delay("kept").get(TIMEOUT)
    worker.stop()
    wait_until_consumed(shop.broker, "celery")
    fill_and_purge()
    assert shop.begun() == ["kept"]


def test_a_purge_beside_a_busy_worker_loses_no_later_task(shop):
    shop.worker(concurrency=1)
    running = shop.step.delay("running", is_held=True)
    shop.begun(1)
    shop.step.delay("purged")
    assert shop.app.control.purge() == 2
    later = shop.step.delay("later")
    shop.release()
    assert [running.get(TIMEOUT), later.get(TIMEOUT)] == ["running+", "later+"]
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["running", "later"]


@pools("threads")
def test_a_revocation_outlasts_its_command(shop, pool, monkeypatch):
    shop.broker.run("create", "celery.control", "--partitions", "1", "--ttl", "1s")
    with monkeypatch.context() as patch:
        days_ago = time.time() - 3 * 86400
        patch.setattr(time, "time", lambda: days_ago)
        revoked, kept = (shop.step.apply_async([name], countdown=1) for name in ("revoked", "kept"))
    shop.app.control.revoke([*map(str, range(100)), "long" * 100, revoked.id])
    wait(lambda: rows(shop.broker, "scan", "celery.control") == [])
    shop.worker(pool)
    kept.get(TIMEOUT)
    wait(revoked.ready)
    assert (revoked.state, shop.begun()) == ("REVOKED", ["kept"])


@pytest.mark.parametrize(("flags", "command", "arguments"), [([], "pool_grow", [2]), (["--autoscale", "1,1"], "autoscale", [3, 3])])
def test_a_larger_pool_gets_more_tasks(shop, flags, command, arguments):
    shop.worker("prefork", *flags, concurrency=1)
    results = [shop.step.delay(name, is_held=True) for name in "abc"]
    shop.begun(1)
    getattr(shop.app.control, command)(*arguments)
    shop.begun(3)
    shop.release()
    assert [each.get(TIMEOUT) for each in results] == ["a+", "b+", "c+"]


def test_a_smaller_pool_leaves_tasks_to_other_workers(shop):
    shop.worker("prefork")
    assert shop.app.control.pool_shrink(1, reply=True, limit=1, timeout=TIMEOUT)
    shop.wait_for_pong()
    for name in "ab":
        shop.step.delay(name, is_held=True)
    shop.worker()
    assert sorted(shop.begun(2)) == ["a", "b"]
