"""A job has one id in its receipt, its handler and the log, and any process can ask for its status by that id."""

import re
import time
from pathlib import Path
from typing import NamedTuple

from application import Launch
from proxy import Proxy
from service import HOUR, QUICK, Serve, Service, pending
from support import Broker, wait

ABSENT = "0-1700000000000-12"


class Status(NamedTuple):
    state: str
    reason: str
    attempts: str
    started: str
    finished: str
    due: str
    worker: str
    error: str


def enqueue(service: Service, job: str) -> str:
    [job_id] = service.call(f"enqueue-id {job}")
    return job_id


def reach(service: Service, job_id: str, state: str) -> Status:
    """Waits until the job is in this state."""

    def current() -> Status | None:
        words = service.call(f"status {job_id}")
        return Status(*words[:7], " ".join(words[7:])) if words[0] == state else None

    return wait(f"{job_id} to be {state}", current)


def test_the_receipt_and_the_handler_have_the_same_id(broker: Broker, serve: Serve) -> None:
    service = serve(broker.url, "mail")
    options = {"plain/id": "", "delayed/id": " delay=1", "named/id": " name=n", "once/id": " idempotency=i", "both/id": " idempotency=j delay=1"}
    ids = {script: enqueue(service, f"mail {script}{words}") for script, words in options.items()}
    service.work().wait_for("job-id", *ids)
    assert dict(service.said("job-id")) == ids
    [[_, partition, message_id, *_]] = [words for words in service.said("begin") if words[0] == "plain/id"]
    assert ids["plain/id"] == f"{partition}-{message_id.replace(':', '-')}"
    for script in ("once/id", "both/id"):
        assert enqueue(service, f"mail {script}{options[script]}") == ids[script]
    first = enqueue(service, f"mail first name=trial delay={HOUR}")
    assert enqueue(service, f"mail kept name=trial delay={HOUR} if-pending=keep") == first == pending(broker)["trial"]["handle"]
    assert enqueue(service, "mail later transaction=fake") == "-"


def test_only_a_valid_stamp_of_the_same_partition_is_an_id(broker: Broker, launch: Launch) -> None:
    """An application that forwards a message may copy its headers."""
    handle = "018bcfe56800000a0000000000000007"
    valid = {handle: handle, f"{handle}.0": handle, f"{handle.upper()}.012": f"{handle}.12", f"{handle}.{2**32 - 1}": f"{handle}.{2**32 - 1}"}
    invalid = [handle.replace("000a", "0001") + ".0", f"{handle}.", f"{handle}.+1", f"{handle}.1\n", f"{handle}.{2**32}", handle[:-1], b"\xff"]
    broker.create_queue("q", 11)
    expected = {}
    with broker.connect() as client:
        for number, stamp in enumerate([*valid, *invalid]):
            stored = client.queue("q").put("t", f"{number}/id", partition=10, headers={"hq-delayed": stamp}).id
            expected[f"{number}/id"] = valid.get(stamp, f"10-{stored.timestamp}-{stored.sequence}")
    app = launch(broker.url)
    app.call("subscribe q s start=earliest")
    app.wait_for("job-id", *expected)
    assert dict(app.said("job-id")) == expected


def test_the_status_passes_on_what_the_broker_knows(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    began = int(time.time() * 1000)
    web = serve(broker.url, "mail", "slow", "late")
    held = enqueue(web, "mail a/fail/until1")
    late = enqueue(web, "late b")
    assert reach(web, held, "queued")[2:] == ("0", "-", "-", "-", "-", "-")
    assert int(reach(web, enqueue(web, f"mail c delay={HOUR}"), "scheduled").due) >= began + HOUR

    worker = serve(broker.url, "mail", f"slow,retry-min={HOUR}", "late,expires=1").work(*QUICK)
    wait("the second attempt", lambda: worker.attempts("a") == [1, 2])
    running = reach(web, held, "running")
    assert (running.attempts, running.finished) == ("2", "-")
    (tmp_path / "1").touch()
    succeeded = reach(web, held, "succeeded")
    assert (succeeded.attempts, succeeded.due, succeeded.error) == ("2", "-", "-")
    assert began <= int(succeeded.started) <= int(succeeded.finished) < began + HOUR
    assert succeeded.worker != "-"

    assert reach(web, late, "skipped").reason == "expires"
    assert "rejected d" in reach(web, enqueue(web, "mail d/reject delay=1"), "dead").error
    assert "failed e" in reach(web, enqueue(web, "slow e/fail"), "retrying").error
    assert web.call(f"status {ABSENT}")[0] == "unknown"


def test_a_long_error_keeps_both_ends(broker: Broker, serve: Serve) -> None:
    """Database libraries print the query first and the cause last."""
    service = serve(broker.url, f"mail,retry-min={HOUR}").work()
    text = f"query{'€' * 1000}cause"
    failed = reach(service, enqueue(service, f"mail {text}/fail"), "retrying").error
    rejected = reach(service, enqueue(service, f"mail {text}/reject"), "dead").error
    attempts = wait("both attempts", lambda: rows if len(rows := broker.rows("attempts", "q", "tasks")) >= 2 else None)
    letters = wait("the dead letter", lambda: broker.rows("dlq", "list", "q", "tasks"))
    for error in [failed, rejected, *(row["error"] for row in attempts), letters[0]["last_error"]]:
        assert re.search("query€+…€+cause$", error), error


def test_a_failure_is_logged_with_the_id(broker: Broker, serve: Serve) -> None:
    # The job has to start within its timeout, even on a busy machine.
    worker = serve(broker.url, "mail", "limited,attempts=1,timeout=4000")
    retried = enqueue(worker, "mail a/fail")
    rejected = enqueue(worker, "mail b/reject delay=1")
    timed_out = enqueue(worker, "limited c/until1 delay=1")
    worker.work(*QUICK)
    wait("the warning", lambda: worker.logged(retried))
    wait("the errors", lambda: worker.logged("ERROR", rejected) and worker.logged("ERROR", timed_out))


def test_each_subscriber_has_its_own_status(broker: Broker, launch: Launch, serve: Serve) -> None:
    broker.create_queue("q")
    broker.add_subscriber()
    app = launch(broker.url)
    [job_id] = app.call("put q {}")
    reach(serve(broker.url, "t").work(), job_id, "succeeded")
    assert [app.call(f"status q {job_id}{subscriber}")[0] for subscriber in (" tasks", " s", "")] == ["succeeded", "queued", "queued"]
    assert app.attempt(f"status q {job_id} typo") == ["raise", "NOT_FOUND"]


def test_a_status_call_creates_nothing_and_retries_only_what_can_succeed(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    web = serve(proxy.url, "mail")
    assert web.attempt(f"status {ABSENT}") == ["raise", "NOT_FOUND"]
    assert broker.rows("list") == [{"queues": []}]
    job_id = enqueue(web, f"mail a delay={HOUR}")
    assert web.attempt("status 1700000000000:12") == ["raise", "INVALID"]
    proxy.lose_reply_to = b"getJobStatus"
    assert web.call(f"status {job_id}")[0] == "scheduled"
    assert proxy.lose_reply_to is None
    assert web.finish().logged("invalid job id")


def test_a_method_that_the_broker_lacks_fails_at_once_as_unsupported(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    broker.create_queue("q")
    proxy.hide("getJobStatus")
    web = serve(proxy.url, "mail")
    assert web.attempt(f"status {ABSENT}") == ["raise", "CLIENT"]
    assert [method for _, method in proxy.calls].count("getJobStatus") == 1
    assert web.finish().logged("too old")
