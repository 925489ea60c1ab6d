"""Tasks with slots of their own. The rules that all SDKs share are in sdk/conformance."""

import asyncio
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from helpers import TIMEOUT, wait

import hqueue_sdk
from hqueue_sdk import State
from hqueue_sdk.tasks import Tasks
from hqueue_sdk.testing import Broker

Run = Callable[..., None]

SETTINGS = """
INSTALLED_APPS = ["django_tasks", "hqueue_sdk.django"]
OPTIONS = {"imports": ["shop"], "policies": {"shop.export": {"slots": 1}}}
TASKS = {"default": {"BACKEND": "hqueue_sdk.django.backend.HQueueBackend", "QUEUES": ["default", "q"], "OPTIONS": OPTIONS}}
"""
SHOP = """
import time
from pathlib import Path
from django_tasks import task

@task
def export(name):
    Path(f"export-{name}").touch()
    while not Path("gate").exists():
        time.sleep(0.02)

@task
def mail(name):
    Path(f"mail-{name}").touch()
"""


@pytest.fixture
def gate() -> threading.Event:
    return threading.Event()


@pytest.fixture
def tasks(broker: Broker) -> Iterator[Tasks]:
    with hqueue_sdk.connect(broker.url, max_concurrency=1) as client:
        yield Tasks("q", client=client)


@pytest.fixture
def run(tasks: Tasks, gate: threading.Event) -> Iterator[Run]:
    """Starts the worker. After the test, it opens the gate and stops the worker."""
    results = []
    with ThreadPoolExecutor() as pool:
        yield lambda: results.append(pool.submit(tasks.run))
        gate.set()
        tasks.stop()
        results[0].result(TIMEOUT)


@pytest.mark.parametrize("slots", [0, -1, 10_001, 1.5, "2", True])
def test_an_invalid_number_is_refused(slots: Any) -> None:
    with pytest.raises(ValueError, match="slots .* 1 to 10000"):
        Tasks("q").task(slots=slots)


def test_a_task_that_runs_elsewhere_has_no_slots() -> None:
    with pytest.raises(ValueError, match="enqueue_only"):
        Tasks("q").task(slots=1, enqueue_only=True)


def test_slots_are_in_addition_to_the_limit_of_the_client(tasks: Tasks, run: Run, gate: threading.Event) -> None:
    def hold(name: str) -> None:
        started.append(name)
        gate.wait()

    started: list[str] = []
    for name, slots in (("mail", None), ("export", 3)):
        task = tasks.task(name=name, slots=slots)(hold)
        tasks.enqueue_many(task.job(name) for _ in range(5))
    run()
    wait(lambda: len(started) >= 4 and tasks.state is State.ACTIVE)
    assert sorted(started) == ["export", "export", "export", "mail"]


def test_an_async_task_does_not_wait_for_the_threads_of_another(tasks: Tasks, run: Run, gate: threading.Event) -> None:
    # This fills asyncio's default executor on any machine.
    count = 32
    started = []

    @tasks.task(slots=count)
    async def export() -> None:
        started.append(True)
        await asyncio.to_thread(gate.wait)

    @tasks.task(slots=1)
    async def urgent() -> None:
        await asyncio.to_thread(gate.set)

    tasks.enqueue_many(export.job() for _ in range(count))
    run()
    wait(lambda: len(started) == count)
    urgent.enqueue()
    wait(gate.is_set)


def test_a_task_that_is_defined_later_gets_its_slots(tasks: Tasks, run: Run, gate: threading.Event) -> None:
    started = threading.Event()
    tasks.task(name="hold")(lambda: (started.set(), gate.wait())).enqueue()
    run()
    wait(lambda: started.is_set() and tasks.state is State.ACTIVE)
    tasks.task(name="late", slots=1)(gate.set).enqueue()
    wait(lambda: gate.is_set() and tasks.state is State.ACTIVE)


def test_a_hang_in_the_slots_ends_the_worker_and_then_their_threads(tasks: Tasks, gate: threading.Event) -> None:
    threads = []

    @tasks.task(slots=1, timeout=1, retry_max=0.1)
    def hang() -> None:
        threads.append(threading.current_thread())
        gate.wait()

    hang.enqueue()
    with pytest.raises(hqueue_sdk.HungError):
        tasks.run()
    assert tasks.state is State.STOPPED
    gate.set()
    wait(lambda: not threads[0].is_alive())


def test_a_django_task_has_the_same_slots_in_all_queues(client: hqueue_sdk.Client, tmp_path: Path) -> None:
    def put(task: str) -> None:
        for name in ("default", "q"):
            client.ensure_queue(name, partitions=1, ttl=3600).put(f"shop.{task}", f'{{"name": "{name}"}}')

    def started(task: str) -> int:
        return len(list(tmp_path.glob(f"{task}-*")))

    (tmp_path / "settings.py").write_text(SETTINGS)
    (tmp_path / "shop.py").write_text(SHOP)
    put("export")
    command = [sys.executable, "-m", "django", "hqueue_worker", "--concurrency", "1", "--health-file", "alive"]
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | {"DJANGO_SETTINGS_MODULE": "settings"}) as worker:
        try:
            wait(lambda: started("export") and (tmp_path / "alive").exists())
            put("mail")
            wait(lambda: started("mail") == 2)
            assert started("export") == 1
            (tmp_path / "gate").touch()
            wait(lambda: started("export") == 2)
            worker.terminate()
            assert worker.wait(TIMEOUT) == 0
        finally:
            worker.kill()
