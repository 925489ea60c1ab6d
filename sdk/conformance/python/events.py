"""What the adapter prints, and its scripted listeners."""

import os
import threading
import time
from collections import Counter

import hqueue_sdk
from hqueue_sdk import Message

lock = threading.Lock()
handled: Counter[str] = Counter()


def say(*words: object) -> None:
    """Bypasses `sys.stdout`, whose lock a daemon thread must not hold when the process exits."""
    line = (" ".join("-" if word is None else str(word) for word in words) + "\n").encode()
    with lock:
        while line:
            line = line[os.write(1, line) :]


def code(error: Exception) -> str:
    return error.code.name if isinstance(error, hqueue_sdk.BrokerError) else "CLIENT"


def status_text(status: hqueue_sdk.JobStatus) -> str:
    times = [each and round(each.timestamp() * 1000) for each in (status.started_at, status.finished_at, status.due_at)]
    words = [status.state, status.reason, status.attempts, *times, status.worker and status.worker.replace(" ", "_"), status.error]
    return " ".join("-" if word is None else str(word) for word in words)


def report(value: str, delivery: hqueue_sdk.Delivery) -> None:
    try:
        receipt = delivery.result()
        say("ok", value, receipt.partition, receipt.id)
    except hqueue_sdk.Error as error:
        say("error", value, code(error))


def pause_at_gate() -> None:
    """Together, the threads poll at most 1,000 times per second. Hundreds of them would otherwise keep the cores busy."""
    time.sleep(max(0.02, threading.active_count() / 1000))


def handle(message: Message) -> None:
    follow(message.text(), message)


def follow(value: str, message: Message) -> None:
    say("begin", value, message.partition, message.id, message.key, message.attempt)
    name, *steps = value.split("/")
    with lock:
        step = steps[handled[value]] if handled[value] < len(steps) else ""
        handled[value] += 1
    if step == "last":
        say("last-attempt", value, str(message.is_last_attempt).lower())
    if step in ("fail", "last"):
        raise RuntimeError(f"failed {name}")
    if step == "busy":
        raise hqueue_sdk.Busy
    if step.startswith("busy"):
        raise hqueue_sdk.Busy(f"busy {name}", retry_after=int(step.removeprefix("busy")) / 1000)
    if step.startswith("until"):
        job = hqueue_sdk.current_job()
        while not os.path.exists(os.path.join(os.environ["GATES"], step.removeprefix("until"))):
            if job.is_abandoned or job.is_stopping:
                say("abandoned" if job.is_abandoned else "stopping", value)
                raise hqueue_sdk.Busy
            pause_at_gate()
    while step.startswith("hang") and not os.path.exists(os.path.join(os.environ["GATES"], step.removeprefix("hang"))):
        pause_at_gate()
    if step == "show":
        say("may-have-run", value, str(message.may_have_run).lower())
    if step == "id":
        say("job-id", value, message.job_id)
    if step == "reject":
        raise hqueue_sdk.Reject(f"rejected {name}")
    if step.startswith("sleep"):
        time.sleep(int(step.removeprefix("sleep")) / 1000)
    say("done", value)


def handle_batch(messages: list[Message]) -> None:
    for index, message in enumerate(messages):
        try:
            handle(message)
        except Exception as error:
            raise hqueue_sdk.FailedAt(index, error) from error
