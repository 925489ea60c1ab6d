"""What the broker's figures and history say about how a task has ended."""

from collections import Counter

from celery_rig import pools
from helpers import fill, rows, wait, wait_until_consumed

import hqueue_sdk
from hqueue_sdk._push import AcknowledgedFailure

SUCCEEDED = ("succeeded", None, None)
ACKNOWLEDGED = ("unknown", "acknowledged", None)
RAISED = ("dead", "no_letter", "KeyError: 'vat'")


def states(shop):
    wait_until_consumed(shop.broker, "celery")
    with hqueue_sdk.connect(shop.broker.url) as client, client.queue("celery").scan() as messages:
        statuses = [client.queue("celery").job_status(each.job_id) for each in messages]
    return [(each.state, each.reason, each.error) for each in statuses]


def failed_attempts(shop):
    return rows(shop.broker, "attempts", "celery", "celery", "--outcome", "failed")


@pools("prefork", "threads")
def test_failures_are_shown_without_a_retry_or_a_dead_letter(shop, pool):
    shop.settings["broker_transport_options"] = {"partitions": 1}
    for how in ["raise", "raise", "return", "ignore"] * 10 + ["retry"]:
        shop.app.tasks["end"].delay(how)
    retried = ("dead", "no_letter", "OSError: offline (Celery has sent a retry)")
    expected = [RAISED, RAISED, SUCCEEDED, ACKNOWLEDGED] * 10 + [retried, SUCCEEDED]
    worker = shop.worker(pool)
    wait(lambda: [(each["finished"], each["failed"]) for each in shop.subscription().get("tasks", []) if each["topic"] == "end"] == [(21, 21)])
    assert states(shop) == expected
    assert worker.output.count("] received") == len(expected)
    assert rows(shop.broker, "dlq", "list", "celery", "celery") == []
    wait(lambda: "task end has failed in" in shop.broker.run("status", "celery"))
    assert any('raise KeyError("vat")' in (each.get("trace") or "") for each in failed_attempts(shop))

    worker.stop()
    shop.broker.process.terminate()
    shop.broker.process.wait()
    shop.broker.start()
    assert states(shop) == expected
    assert Counter((each["topic"], each["error"]) for each in failed_attempts(shop)) == {("end", RAISED[2]): 20, ("end", retried[2]): 1}


@pools("prefork", "threads")
def test_a_failure_is_shown_with_its_cause(shop, pool):
    shop.settings["broker_transport_options"] = {"partitions": 1}
    for how in ["wrap", "wrap and retry"]:
        shop.app.tasks["end"].delay(how)
    shop.worker(pool)
    reason = "RuntimeError: cannot save; caused by: ConnectionRefusedError: port 5432"
    wait(lambda: [each["failed"] for each in shop.subscription().get("tasks", []) if each["topic"] == "end"] == [2])
    assert [error for _, _, error in states(shop)[:2]] == [reason, f"{reason} (Celery has sent a retry)"]


def test_a_failure_in_a_shared_push_is_blamed_on_its_own_job(shop):
    """A plain listener is quick enough to get large pushes."""
    ran = []

    def listen(message):
        ran.append(message.text())
        if message.text().endswith("50"):
            raise AcknowledgedFailure(message.text())

    shop.broker.create_queue("celery")
    with hqueue_sdk.connect(shop.broker.url) as client:
        sent = fill(client.queue("celery"), 500)
        with client.queue("celery").subscribe("celery", listen, options={"ordering": "partition"}):
            assert states(shop) == [("dead", "no_letter", each) if each.endswith("50") else ACKNOWLEDGED for each in sent]
    assert ran == sent


def test_a_time_limit_and_a_lost_child_are_failures(shop):
    shop.settings.update(broker_transport_options={"partitions": 1}, worker_lost_wait=1)
    shop.step.apply_async(["slow", True], time_limit=1)
    shop.app.tasks["crash"].delay()
    shop.worker("prefork")
    assert [(state, error.partition(":")[0]) for state, _, error in states(shop)] == [("dead", "TimeLimitExceeded"), ("dead", "WorkerLostError")]


def test_an_early_acknowledgement_is_not_a_success(shop):
    shop.settings["task_acks_late"] = False
    shop.app.tasks["end"].delay("raise")
    shop.worker().expect("KeyError")
    assert states(shop) == [ACKNOWLEDGED]


def test_early_late_and_expired_tasks_of_one_backlog_are_told_apart(shop):
    """Without results, the tasks are quick enough to share pushes."""
    shop.settings.update(broker_transport_options={"partitions": 1}, task_ignore_result=True)
    for _ in range(40):
        shop.app.tasks["end"].delay("return")
        shop.app.tasks["early"].delay()
        shop.app.tasks["end"].delay("return")
        shop.app.tasks["end"].apply_async(["return"], expires=0.001)
    worker = shop.worker(concurrency=1)
    assert states(shop) == [SUCCEEDED, ACKNOWLEDGED] * 80
    assert worker.output.count("] received") == 160


def test_a_task_that_returns_while_its_broker_is_down_has_succeeded(shop):
    result = shop.step.delay("held", True)
    shop.worker()
    shop.begun(1)
    shop.broker.process.kill()
    shop.broker.process.wait()
    shop.release()
    wait(result.ready)
    shop.broker.start()
    assert states(shop) == [SUCCEEDED]
