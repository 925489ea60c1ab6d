"""When a task runs twice, and how Celery learns of that."""

import pytest
from celery_rig import pools
from helpers import wait_until_consumed


@pools("prefork")
@pytest.mark.parametrize("acks_late", [False, True], ids=["defaults", "acks-late"])
def test_a_crash_of_the_broker_repeats_no_task(shop, pool, acks_late):
    shop.settings.update(task_acks_late=acks_late, worker_prefetch_multiplier=1 if acks_late else 4, task_ignore_result=True)
    for _ in range(2):
        shop.worker(pool)
    shop.broker.run("pause", "celery", "celery")
    keys = "abcdefgh"
    names = [f"{key}{number:02}" for number in range(20) for key in keys]
    for name in names:
        shop.app.tasks["nap"].apply_async([name], headers={"hq-key": name[0]} if acks_late else {})
    shop.broker.run("unpause", "celery", "celery")
    shop.begun(len(names) // 3)
    shop.broker.kill()
    shop.broker.start()
    wait_until_consumed(shop.broker, "celery")
    begun = shop.begun(len(names))
    assert sorted(begun) == sorted(names)
    if acks_late:
        # The sort is stable, so it keeps the order in which each key's tasks ran.
        assert sorted(begun, key=lambda name: name[0]) == sorted(names)


def test_a_repeat_at_the_first_attempt_is_marked_as_redelivered(shop):
    shop.worker()
    wait_until_consumed(shop.broker, "celery")
    shop.app.tasks["show_redelivered"].delay()
    shop.begun(1)
    wait_until_consumed(shop.broker, "celery")
    shop.broker.run("seek", "celery", "celery", "earliest")
    assert shop.begun(2) == ["redelivered=False", "redelivered=True"]


def test_celery_skips_a_task_whose_worker_died_after_storing_its_result(shop):
    shop.settings["worker_deduplicate_successful_tasks"] = True
    first = shop.worker()
    result = shop.step.delay("once", is_held=True)
    shop.begun(1)
    shop.app.backend.mark_as_done(result.id, "once+")
    first.kill()
    shop.release()
    shop.worker()
    wait_until_consumed(shop.broker, "celery")
    assert shop.begun() == ["once"]
