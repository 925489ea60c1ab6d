"""Running tasks: their outcomes, the worker's start and stop, and schedules. The rules that all SDKs share are in sdk/conformance."""

import asyncio
import contextlib
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import TIMEOUT, freeze, rows, subscription, wait

import hqueue_sdk
from hqueue_sdk import BrokerError, ErrorCode, Reject, State
from hqueue_sdk._policy import Policy
from hqueue_sdk.tasks import Tasks, _schedules, current_message
from hqueue_sdk.tasks._async_runner import AsyncRunner
from hqueue_sdk.tasks._listener import Listener

QUICK = {"retry-min": "10ms", "retry-max": "20ms"}


@pytest.fixture
def tasks(client):
    return Tasks("q", client=client)


@contextlib.contextmanager
def running(tasks, **arguments):
    with ThreadPoolExecutor() as pool:
        result = pool.submit(tasks.run, **arguments)
        try:
            yield
        finally:
            tasks.stop()
            result.result(TIMEOUT)


def dead_letters(broker, count):
    wait(lambda: rows(broker, "status", "q")[0]["subscriptions"] and len(rows(broker, "dlq", "list", "q", "tasks")) == count)
    return broker.run("dlq", "list", "q", "tasks")


def test_arguments_arrive_inside_the_hook(client):
    @contextlib.contextmanager
    def around(message):
        events.append(f"before {message.topic}")
        yield
        events.append("after")

    events = []
    tasks = Tasks("q", client=client, around=around)

    @tasks.task
    def every_kind(a, /, b=2, *rest, c=3, **others):
        events.append((a, b, rest, c, others, current_message().key))

    @tasks.task
    async def later(self):
        await asyncio.sleep(0)
        events.append((self, current_message().topic))

    every_kind.using(key="k").enqueue(1, d=4)
    every_kind.using(key="k").enqueue(1, 5, 6, 7, c=8)
    later.using(key="k").enqueue(self="s")
    with running(tasks):
        wait(lambda: len(events) == 9)
        assert tasks.state is State.ACTIVE
    assert events[0::3] == ["before every_kind", "before every_kind", "before later"]
    assert events[1::3] == [(1, 2, (), 3, {"d": 4}, "k"), (1, 5, (6, 7), 8, {}, "k"), ("s", "later")]
    assert tasks.state is State.STOPPED


def test_a_key_runs_as_many_jobs_as_its_limit(client):
    tasks = Tasks("new", client=client, partitions=1)
    started = []
    gate = threading.Event()

    @tasks.task
    def export():
        started.append(current_message().key)
        gate.wait(TIMEOUT)

    for _ in range(6):
        export.using(key="acme").enqueue()
    with running(tasks, options={"concurrency-per-key": 3, "keyless": "parallel"}):
        wait(lambda: len(started) >= 3)
        export.using(key="globex").enqueue()
        wait(lambda: "globex" in started)
        assert started == ["acme", "acme", "acme", "globex"]
        gate.set()
        wait(lambda: len(started) == 7)


def test_a_job_passes_the_backlog_of_another_task(client):
    tasks = Tasks("new", client=client, partitions=1)
    started = []

    @tasks.task
    def newsletter():
        started.append("newsletter")
        # Quick jobs could all fit into one batch.
        time.sleep(0.1)

    @tasks.task
    def reset():
        started.append("reset")

    for _ in range(100):
        newsletter.enqueue()
    reset.enqueue()
    with running(tasks, concurrency=2):
        wait(lambda: "reset" in started)
    assert started.index("reset") < 50


@pytest.mark.parametrize("limit", [1, "unlimited"])
def test_the_jobs_of_one_name_never_overlap(client, limit):
    tasks = Tasks("new", client=client, partitions=1)
    started = []
    gate = threading.Event()

    @tasks.task
    def report(name):
        started.append(name)
        gate.wait(TIMEOUT)

    def release(name):
        report.using(name=name, delay=0.001).enqueue(name)

    with running(tasks, options={"concurrency-per-key": limit}):
        release("daily")
        wait(lambda: started)
        release("daily")
        wait(lambda: len(list(tasks.queue.scan())) == 2)
        release("weekly")
        wait(lambda: "weekly" in started)
        assert started == ["daily", "weekly"]
        gate.set()
        wait(lambda: len(started) == 3)


def test_a_final_failure_is_logged_with_its_exception(broker, queue, tasks, caplog):
    @tasks.task
    async def refuse():
        raise Reject("never")

    @tasks.task(attempts=1)
    async def leave():
        sys.exit(3)

    refuse.enqueue()
    leave.enqueue()
    queue.put("leave", b"\xff", key="bytes")
    queue.put("leave", '{"added": 1}', key="newer")
    with running(tasks, options=QUICK):
        letters = dead_letters(broker, 4)
    for expected in ("rejected: never", "SystemExit: 3", "unexpected keyword argument 'added'", "rejected: the value is not a JSON object"):
        assert expected in letters
    logged = [record.exc_info[0].__name__ for record in caplog.records if record.levelname == "ERROR"]
    assert sorted(logged) == ["Reject", "Reject", "SystemExit", "TypeError"]
    assert "sys.exit(3)" in broker.run("attempts", "q", "tasks", "--trace")


def test_a_worker_with_too_many_tasks_is_refused_and_its_jobs_wait(queue, tasks):
    ran = threading.Event()
    tasks.task(name="first")(ran.set).enqueue()
    tasks._policies.update(dict.fromkeys(map(str, range(9_999)), Policy()))
    with running(tasks):
        assert ran.wait(TIMEOUT)
    job_id = tasks.task(name="extra")(print).enqueue().job_id
    with pytest.raises(BrokerError, match="10001 tasks, and the limit is 10000") as refused:
        tasks.run()
    assert refused.value.code is ErrorCode.INVALID
    assert tasks.status(job_id).state == "queued"


def test_a_pushed_job_of_a_missing_task_is_neither_run_nor_finished(broker, queue, tasks):
    """A subscriber that lists no tasks gets every topic."""
    ran = []
    job_id = tasks.task(name="sms", enqueue_only=True)(ran.append).enqueue(1).job_id
    listener = Listener(tasks._tasks, tasks._policies, None, AsyncRunner())
    with queue.subscribe("tasks", listener, start="earliest", options={"max-attempts": 1}):
        wait(lambda: rows(broker, "attempts", "q", "tasks"))
    assert {(each["outcome"], each["error"]) for each in rows(broker, "attempts", "q", "tasks")} == {("busy", "unknown task sms")}
    assert (ran, rows(broker, "dlq", "list", "q", "tasks"), queue.lag("tasks").messages) == ([], [], 1)
    assert tasks.status(job_id).state in ("queued", "retrying")


def test_a_running_job_can_add_a_task(broker, queue, tasks, caplog):
    ran = threading.Event()

    @tasks.task
    def load():
        tasks.task(name="late", every=1)(ran.set)
        ran.wait(TIMEOUT)

    load.enqueue()
    with running(tasks):
        assert ran.wait(TIMEOUT)
    assert "lost a stream" not in caplog.text
    assert "restored" not in caplog.text


def test_async_tasks_share_a_loop_and_are_cancelled_when_given_up(broker, tasks):
    loops = []
    cancelled = threading.Event()

    @tasks.task(attempts=1)
    async def hang(forever):
        loops.append(asyncio.get_running_loop())
        if forever:
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

    hang.enqueue(True)
    hang.enqueue(False)
    with running(tasks, options={"max-attempts": 1}):
        wait(lambda: len(loops) >= 2)
        broker.run("set_subscriber", "q", "tasks", "--max-run-time", "1s")
        assert cancelled.wait(TIMEOUT)
    assert len(set(loops)) == 1


def test_a_worker_waits_for_the_broker(broker, tasks, caplog):
    broker.kill()
    with running(tasks):
        wait(lambda: "waiting for the broker" in caplog.text)
        assert tasks.state is State.CONNECTING
        broker.start()
        wait(lambda: tasks.state is State.ACTIVE)


def test_a_stop_does_not_wait_for_a_broker_that_hangs(broker):
    tasks = Tasks("q", client=hqueue_sdk.Client(broker.url, timeout=10 * TIMEOUT))
    freeze(broker)
    with running(tasks):
        wait(lambda: tasks.state is State.CONNECTING)
    assert tasks.state is State.STOPPED


def test_an_invalid_schedule_ends_the_worker(tasks):
    tasks.task(name="report", cron="every night")(lambda: None)
    with pytest.raises(BrokerError) as raised:
        tasks.run()
    assert raised.value.code is ErrorCode.INVALID


def test_sigterm_lets_a_running_job_finish(broker):
    code = """
import time, hqueue_sdk.tasks
tasks = hqueue_sdk.tasks.Tasks("q")
@tasks.task
def slow():
    print("started", flush=True)
    while not hqueue_sdk.current_job().is_stopping:
        time.sleep(0.01)
    print("finished")
slow.enqueue()
tasks.run()
"""
    environment = os.environ | {"HQUEUE_CONNECT": broker.url}
    with subprocess.Popen([sys.executable, "-c", code], env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as worker:
        try:
            assert worker.stdout.readline() == "started\n"
            worker.terminate()
            assert worker.communicate(timeout=TIMEOUT) == ("finished\n", "")
        finally:
            worker.kill()
    assert worker.returncode == 0
    wait(lambda: subscription(broker)["lag_messages"] == 0)


@pytest.mark.parametrize("run", ["tasks.run()", "subscribe().run()", "subscribe(); client.run()"])
def test_a_signal_that_reaches_another_thread_ends_run(broker, run):
    code = f"""
import signal, threading, time, hqueue_sdk.tasks
client = hqueue_sdk.connect()
tasks = hqueue_sdk.tasks.Tasks("q")
tasks.task(name="nothing")(lambda: None).enqueue()
def subscribe():
    return client.queue("q").subscribe("s", lambda message: None)
def interrupt():
    while signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        time.sleep(0.01)
    time.sleep(0.5)  # The main thread should be asleep.
    signal.pthread_kill(threading.get_ident(), signal.SIGTERM)
threading.Thread(target=interrupt, daemon=True).start()
{run}
"""
    environment = os.environ | {"HQUEUE_CONNECT": broker.url}
    assert subprocess.run([sys.executable, "-c", code], env=environment, timeout=TIMEOUT, check=False).returncode == 0


def test_schedules_are_declared_and_stale_ones_are_reported(broker, queue, tasks, caplog, monkeypatch):
    monkeypatch.setattr(_schedules, "_PAGE", 2)
    tasks.task(name="nightly", cron="0 3 * * *", time_zone="Europe/Berlin")(lambda: None)
    tasks.task(name="unscheduled")(lambda: None)
    digest = tasks.task(name="digest")(lambda: None)
    queue.put("unscheduled", "{}", name="unscheduled", key="unscheduled", every=3600)
    for customer in "abc":
        digest.using(key=customer, name="digest", every=3600).enqueue()
        queue.put("removed", "{}", key=customer, name="removed", every=3600)
    with running(tasks):
        wait(lambda: caplog.messages)
    [warning] = caplog.messages
    assert "for the tasks 'removed' (3 schedules), 'unscheduled'." in warning
    stored = rows(broker, "delayed", "list", "q", "--schedules")
    assert len(stored) == 8
    assert [(each["name"], each["key"], each["time_zone"]) for each in stored if each.get("cron")] == [("nightly", "nightly", "Europe/Berlin")]


def test_missing_schedules_are_declared_after_a_reconnection(broker, client, queue, tasks, monkeypatch):
    def stored():
        return {each["name"]: each.get("cron") for each in rows(broker, "delayed", "list", "q", "--schedules")}

    monkeypatch.setattr(_schedules, "_RESTORE_SECONDS", 3600)
    tasks.task(name="changed", cron="0 3 * * *")(lambda: None)
    tasks.task(name="missing", cron="0 4 * * *")(lambda: None)
    with running(tasks):
        wait(lambda: len(stored()) == 2)
        broker.run("disable", "q")
        broker.run("drop", "q", "--yes")
        client.ensure_queue("q", partitions=1, ttl=3600).put("changed", "{}", name="changed", key="changed", cron="0 5 * * *")
        wait(lambda: "missing" in stored())
    assert stored() == {"changed": "0 5 * * *", "missing": "0 4 * * *"}


def test_a_stop_drains_a_job_that_began_while_the_worker_was_starting(tasks, monkeypatch):
    def enter_late(subscriber):
        has_returned.wait(TIMEOUT)
        return subscriber

    @tasks.task
    def first():
        tasks.stop()
        wait(lambda: hqueue_sdk.current_job().is_stopping)
        finished.append(True)

    finished = []
    has_returned = threading.Event()
    monkeypatch.setattr(hqueue_sdk.Subscriber, "__enter__", enter_late)
    first.enqueue()
    try:
        tasks.run()
        assert finished == [True]
    finally:
        has_returned.set()


def test_a_worker_does_not_attach_after_it_has_returned(tasks, hqueue_broker, monkeypatch):
    def prepare_late(subscriber):
        starters.append(threading.current_thread())
        tasks.stop()
        has_returned.wait(TIMEOUT)
        prepare(subscriber)

    @tasks.task
    def never():
        pass

    starters = []
    has_returned = threading.Event()
    prepare = hqueue_sdk.Subscriber._prepare
    monkeypatch.setattr(hqueue_sdk.Subscriber, "_prepare", prepare_late)
    never.enqueue()
    tasks.run()
    has_returned.set()
    starters[0].join(TIMEOUT)
    assert rows(hqueue_broker, "status", "q")[0]["subscriptions"] == []
