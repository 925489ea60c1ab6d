"""Tasks, from the call to the result."""

from datetime import UTC, datetime, timedelta, timezone

import pytest
from celery import chord
from celery_rig import POOLS, pools
from helpers import TIMEOUT, rows, wait, wait_until_consumed

import hqueue_sdk
from hqueue_sdk.celery import _envelope


@pools(*POOLS)
def test_chains_chords_and_retries(shop, pool):
    step = shop.step
    chained = (step.s("a", retries=2) | step.s()).delay()
    shop.worker(pool)
    assert chained.get(TIMEOUT) == "a++"
    assert shop.begun() == ["a", "a", "a", "a+"]
    assert chord([step.s(name) for name in "bcdef"], shop.app.tasks["join"].s()).delay().get(TIMEOUT) == "b+ c+ d+ e+ f+"
    # The console shows these figures.
    wait(lambda: {each["topic"]: each["finished"] for each in shop.subscription()["tasks"] if each["finished"]} == {"step": 9, "join": 1})


@pools("prefork")
def test_beat(shop, pool):
    shop.settings["beat_schedule"] = {"tick": {"task": "step", "schedule": 0.5, "args": ["tick"]}}
    if pool == "prefork":
        shop.worker(pool, "--beat")
    else:
        shop.celery("beat")
        shop.worker(pool)
    assert shop.begun(3)[:3] == ["tick"] * 3


@pytest.mark.parametrize("protocol", [1, 2])
def test_an_eta_waits_in_the_broker(shop, protocol):
    shop.settings["task_protocol"] = protocol
    due = datetime.now(UTC).replace(microsecond=0) + timedelta(days=30)
    for eta in (due, due.replace(tzinfo=None), due.astimezone(timezone(timedelta(hours=-7)))):
        shop.step.apply_async(["later"], eta=eta)
    delayed = rows(shop.broker, "delayed", "list", "celery")
    assert [(each["topic"], each["deliver_at"][:19]) for each in delayed] == [("step", due.isoformat()[:19])] * 3


@pytest.mark.parametrize("protocol", [1, 2])
def test_a_task_that_is_released_early_takes_no_slot(shop, protocol, monkeypatch):
    shop.settings["task_protocol"] = protocol
    shop.worker(concurrency=1)
    # The broker delivers these at once, as it does when its clock is ahead.
    monkeypatch.setattr(_envelope, "_due", lambda _: None)
    for _ in range(3):
        shop.step.apply_async(["tomorrow"], countdown=86400)
    due = datetime.now(UTC) + timedelta(seconds=3)
    soon = shop.step.apply_async(["soon"], eta=due)
    shop.step.delay("now").get(TIMEOUT)
    soon.get(TIMEOUT)
    assert datetime.now(UTC) >= due
    assert sorted(shop.begun()) == ["now", "soon"]
    wait(lambda: shop.broker.run("jobs", "celery", "celery").count("deferred") == 3)


@pools("prefork", "gevent")
@pytest.mark.parametrize("acks_late", [False, True], ids=["defaults", "acks-late"])
def test_a_key_runs_in_order_and_its_retry_goes_last(shop, pool, acks_late):
    shop.settings["task_acks_late"] = acks_late
    key = {"hq-key": 17}
    first = shop.step.apply_async(["first"], {"retries": 1}, headers=key)
    shop.step.apply_async(["second", True], headers=key)
    shop.step.apply_async(["third"], headers=key)
    shop.worker(pool)
    shop.begun(2)
    shop.step.apply_async(["other"], countdown=1).get(TIMEOUT)
    shop.release()
    first.get(TIMEOUT)
    assert shop.begun() == ["first", "second", "other", "third", "first"]


@pools("prefork")
def test_default_settings(shop, pool):
    shop.settings.update(task_acks_late=False, worker_prefetch_multiplier=4, worker_max_tasks_per_child=3)
    shop.worker(pool)
    results = [(shop.step.s(str(n)).set(headers={"hq-key": "k"}) | shop.step.s()).delay() for n in range(5)]
    assert [each.get(TIMEOUT) for each in results] == [f"{n}++" for n in range(5)]
    assert [name for name in shop.begun() if name.isdigit()] == list("01234")
    assert [each["slots"] for each in shop.subscription()["workers"]] == [8]


@pools("threads")
def test_rejected_and_foreign_messages_become_dead_letters(shop, pool):
    shop.add_subscriber("--max-attempts", "2", "--retry-min", "20ms")
    shop.worker(pool)
    shop.app.tasks["reject"].delay(requeue=False)
    shop.app.tasks["reject"].delay(requeue=True)
    with hqueue_sdk.connect(shop.broker.url) as client:
        client.queue("celery").put("step", "[]")
        client.queue("celery").put("step", '{"body": "", "headers": ["task"], "properties": {"delivery_info": {}}}')
        client.queue("celery.control").put("celery.pidbox", "[]")
    wait_until_consumed(shop.broker, "celery")
    assert sorted(shop.begun()) == ["redelivered=False", "redelivered=False", "redelivered=True"]
    assert sorted(each["topic"] for each in rows(shop.broker, "dlq", "list", "celery", "celery")) == ["reject", "reject", "step", "step"]
    shop.wait_for_pong()


def test_a_task_that_raises_can_be_redriven(shop):
    shop.settings["task_acks_on_failure_or_timeout"] = False
    redis = shop.app.backend.client
    # The task cannot append to a string.
    redis.set("begun", "text")
    shop.worker()
    result = shop.step.delay("a")
    wait_until_consumed(shop.broker, "celery")
    assert result.failed()
    assert "Celery has rejected the task: ResponseError" in str(rows(shop.broker, "dlq", "list", "celery", "celery"))
    redis.delete("begun")
    shop.broker.run("dlq", "redrive", "celery", "celery", "--yes")
    assert shop.begun(1) == ["a"]


def test_an_unknown_task_waits_for_a_worker_that_has_it(shop):
    shop.worker()
    result = shop.app.send_task("new")
    wait(lambda: "unknown task new" in shop.broker.run("jobs", "celery", "celery"))
    assert result.state == "PENDING"


def test_queues_share_the_prefetch_count(shop):
    results = [shop.step.apply_async([queue, True], queue=queue) for queue in ("celery", "mail:urgent") * 2]
    shop.worker("threads", "-Q", "celery,mail:urgent")
    shop.begun(2)
    assert shop.app.control.inspect(timeout=TIMEOUT, limit=1).reserved() == {"w0@test": []}
    shop.release()
    assert [each.get(TIMEOUT) for each in results] == ["celery+", "mail:urgent+"] * 2
    assert rows(shop.broker, "status", "mail_3aurgent")


def test_a_topic_exchange_routes_a_task_and_its_retry(shop):
    shop.settings["task_queues"] = {"celery": {}, "feeds": {"exchange": "news", "exchange_type": "topic", "routing_key": "feed.#"}}
    result = shop.step.apply_async(["a"], {"retries": 1}, exchange="news", routing_key="feed.import")
    shop.worker("threads", "-Q", "feeds")
    assert result.get(TIMEOUT) == "a+"
    assert shop.begun() == ["a", "a"]


def test_more_greenlets_than_one_subscriber_has_slots(shop):
    shop.settings.update(task_ignore_result=True, redis_max_connections=1000)
    worker = shop.worker("gevent", concurrency=260)
    for number in range(260):
        shop.step.delay(str(number), is_held=True)
    shop.begun(260)
    shop.release()
    wait_until_consumed(shop.broker, "celery")
    worker.stop()
    assert len(shop.begun()) == 260
