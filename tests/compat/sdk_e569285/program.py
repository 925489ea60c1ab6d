"""A program that uses what commit e569285 added to the Python SDK. Frozen: do not edit.

The worker command imports this file too, for the tasks of `shop` and `reports`.
"""

import asyncio
import functools
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import hqueue_sdk as sdk
import pytest
from hqueue_sdk.tasks import (
    Enqueued,
    EnqueueManyError,
    FailedJob,
    PreparedJob,
    Tasks,
    current_message,
)
from hqueue_sdk.testing import Broker

HERE = Path(__file__).parent
# Only a failing run waits this long.
WAIT = 100
ORDER = UUID(int=17)
DAY = date(2024, 2, 29)

Function = Callable[..., Any]


def greet(to: str) -> str:
    return f"hello {to}"


def run_all(tasks: Tasks) -> None:
    """Runs the jobs that have the key k."""
    tasks.task(name="stop")(lambda: tasks.stop()).using(key="k").enqueue()
    tasks.run(concurrency=1, options={"max-attempts": 1})


def test_enqueueing_many_jobs(hqueue_broker: Broker) -> None:
    with sdk.Client(hqueue_broker.url) as client:
        tasks = Tasks("jobs", client=client, partitions=1)
        task = tasks.task(enqueue_only=True)(greet)
        job: PreparedJob = task.job("a")
        assert (job.task, job.arguments) == ("greet", {"to": "a"})
        assert tasks.enqueue_many([job, task.using(key="k").job(to="b")]) == 2

        async def jobs() -> AsyncIterator[PreparedJob]:
            yield task.job("c")

        assert asyncio.run(tasks.aenqueue_many(jobs())) == 1
        once = task.using(idempotency_key="order-17")
        assert not once.enqueue("d").duplicate
        assert once.enqueue("d").duplicate

        invalid = task.using(name="n", idempotency_key="excludes a name").job("f")
        with pytest.raises(EnqueueManyError) as raised:
            tasks.enqueue_many([task.job("e"), invalid])
        assert isinstance(raised.value, sdk.Error)
        assert raised.value.taken == 2
        failure: FailedJob = raised.value.failed[0]
        assert (failure.index, failure.job, failure.maybe_stored) == (1, invalid, False)
        assert isinstance(failure.error, ValueError)
        assert sorted(each.json()["to"] for each in tasks.queue.scan()) == ["a", "b", "c", "d", "e"]


class Cursor:
    """Has the methods of a DB-API cursor that the release needs."""

    def __init__(self) -> None:
        self.values: Sequence[object] = ()

    def execute(self, statement: str, values: Sequence[object]) -> None:
        assert "hqueue_outbox.put(" in statement
        self.values = values

    def fetchone(self) -> None:
        return None


def test_transactions() -> None:
    tasks = Tasks("jobs")
    task = tasks.task(greet)
    cursor = Cursor()
    receipt = task.using(transaction=cursor, key="k").enqueue("ann")
    assert (receipt.partition, receipt.id) == (-1, None)
    assert {"jobs", "greet", '{"to":"ann"}', "k"} <= set(cursor.values)
    with tasks.recording() as recording:
        tasks.enqueue_many([task.using(transaction=cursor).job("a"), task.using(idempotency_key="i").job("b")])
    assert recording == [
        Enqueued(task="greet", arguments={"to": "a"}, transaction=cursor),
        Enqueued(task="greet", arguments={"to": "b"}, idempotency_key="i"),
    ]


def test_policies(hqueue_broker: Broker) -> None:
    attempts = []
    with sdk.connect(hqueue_broker.url) as client:
        tasks = Tasks("jobs", client=client, partitions=1)

        @tasks.task(attempts=3, retry_min=0.001, retry_max=timedelta(milliseconds=2), timeout=WAIT, expires=3600, missed="skip")
        def fail() -> None:
            attempts.append(current_message().attempt)
            raise RuntimeError("on purpose")

        fail.using(key="k").enqueue()
        run_all(tasks)
    assert attempts == [1, 2, 3]


def test_typed_arguments(hqueue_broker: Broker) -> None:
    seen: list[object] = []
    moment = datetime(2024, 2, 29, 12, tzinfo=timezone(timedelta(hours=2)))
    values = [ORDER, Decimal("1.10"), moment, DAY, time(12, 30), [ORDER], {"due": DAY}, str(ORDER), 2**70]
    with sdk.connect(hqueue_broker.url) as client:
        tasks = Tasks("jobs", client=client, partitions=1)

        @tasks.task
        def untyped(value: object) -> None:
            seen.append(value)

        @tasks.task
        def typed(order: UUID, due: "date | None", prices: list[Decimal]) -> None:
            seen.append((order, due, prices))

        untyped.call((1, 2))
        assert seen.pop() == [1, 2]
        tasks.enqueue_many(untyped.using(key="k").job(value) for value in values)
        # The first job is as the release stored it, and the others are from another language.
        tasks.queue.put("untyped", '{"value":"2024-02-29"}', key="k", headers={"python-arguments": '{"types":[["value","date"]]}'})
        tasks.queue.put("typed", f'{{"order":"{ORDER}","due":"2024-02-29","prices":["1.10"]}}', key="k")
        tasks.queue.put("typed", '{"order":"new","due":null,"prices":[]}', key="k")
        run_all(tasks)
    assert seen == [*values, DAY, (ORDER, DAY, [Decimal("1.10")]), ("new", None, [])]


def adds_first(function: Function) -> Function:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return function("added", *args, **kwargs)

    return wrapper


def adds_keyword(function: Function) -> Function:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return function(*args, due="added", **kwargs)

    return wrapper


def sets_keyword(function: Function) -> Function:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        kwargs["due"] = "set"
        return function(*args, **kwargs)

    return wrapper


def removes_keyword(function: Function) -> Function:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        assert kwargs.pop("trace") == "t"
        return function(*args, **kwargs)

    return wrapper


def reads(function: Function) -> Function:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        assert (args[0], kwargs["due"]) == ("acme", DAY)
        return function(*args, **kwargs)

    return wrapper


def replaces(function: Function) -> Function:
    @functools.wraps(function)
    def wrapper(tenant_id: int, *args: Any, **kwargs: Any) -> Any:
        return function(f"tenant {tenant_id}", *args, **kwargs)

    return wrapper


def passes_on(function: Function) -> Function:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return function(*args, **kwargs)

    return wrapper


def test_decorators(hqueue_broker: Broker) -> None:
    seen: dict[str, object] = {}

    def bill(tenant: str, due: date) -> None:
        seen[current_message().topic] = (tenant, due)

    with sdk.connect(hqueue_broker.url) as client:
        tasks = Tasks("jobs", client=client, partitions=1)

        def enqueue(name: str, function: Function, *args: object, **kwargs: object) -> None:
            tasks.task(name=name, attempts=1)(function).using(key="k").enqueue(*args, **kwargs)

        enqueue("adds-first", adds_first(bill), DAY)
        enqueue("adds-keyword", adds_keyword(bill), "acme")
        enqueue("sets-keyword", sets_keyword(bill), "acme")
        enqueue("removes-keyword", removes_keyword(bill), "acme", DAY, trace="t")
        enqueue("reads", reads(bill), "acme", due=DAY)
        enqueue("replaces", replaces(bill), 7, DAY)
        enqueue("stacked", passes_on(reads(bill)), "acme", due=DAY)
        enqueue("text-by-position", passes_on(bill), "acme", "2024-02-29")
        enqueue("text-by-keyword", passes_on(bill), "acme", due="2024-02-29")
        # A job as the release stored it.
        tasks.task(name="stored", attempts=1)(reads(bill))
        tasks.queue.put("stored", '{"tenant":"acme","due":"2024-02-29"}', key="k", headers={"python-arguments": '{"positional":1}'})
        run_all(tasks)
    assert seen == {
        "adds-first": ("added", DAY),
        "adds-keyword": ("acme", "added"),
        "sets-keyword": ("acme", "set"),
        "removes-keyword": ("acme", DAY),
        "reads": ("acme", DAY),
        "replaces": ("tenant 7", DAY),
        "stacked": ("acme", DAY),
        "text-by-position": ("acme", "2024-02-29"),
        "text-by-keyword": ("acme", DAY),
        "stored": ("acme", DAY),
    }


shop = Tasks("shop")
reports = Tasks("reports")


def print_process() -> None:
    os.write(1, f"ran in {os.getpid()}\n".encode())


shop.task(print_process)
reports.task(print_process)


def test_the_worker_command(hqueue_broker: Broker) -> None:
    flags = ["--processes=1", "--concurrency=1", "--max-jobs=1", f"--drain-timeout={WAIT}"]
    command = [sys.executable, "-m", "hqueue_sdk.tasks", "program:shop", "program:reports", *flags]
    environment = {**os.environ, "HQUEUE_CONNECT": hqueue_broker.url}
    with (
        sdk.connect(hqueue_broker.url) as client,
        subprocess.Popen(command, cwd=HERE, env=environment, stdout=subprocess.PIPE, text=True) as worker,
    ):
        try:
            assert worker.stdout
            ran_in = (int(line.split()[-1]) for line in worker.stdout if line.startswith("ran in "))
            processes = set()
            for queue in ("shop", "reports"):
                Tasks(queue, client=client).task(print_process).enqueue()
                processes.add(next(ran_in))
            # A child can start another job before it stops taking them, so this goes on until it has been replaced.
            while len(processes) < 2:
                client.queue("shop").put("print_process", "{}")
                processes.add(next(ran_in))
            assert worker.pid not in processes
            worker.terminate()
            assert worker.wait(WAIT) == 0
        finally:
            worker.kill()


@pytest.mark.parametrize("program", ["django_program.py", "celery_program.py"])
def test_frameworks(program: str, hqueue_broker: Broker, tmp_path: Path) -> None:
    environment = {**os.environ, "HQUEUE_CONNECT": hqueue_broker.url}
    subprocess.run([sys.executable, HERE / program], cwd=tmp_path, env=environment, check=True, timeout=WAIT)
