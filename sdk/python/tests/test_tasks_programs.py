"""Which programs end with a child of the worker command."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from helpers import TIMEOUT, wait, wait_until_consumed
from test_tasks_command import is_alive

import hqueue_sdk
from hqueue_sdk.tasks import _programs
from hqueue_sdk.testing import Broker

SHOP = """
import concurrent.futures, multiprocessing, os, subprocess, time
from hqueue_sdk import current_job
from hqueue_sdk.tasks import Tasks, _programs

tasks = Tasks("q")

def say(word, pid):
    with open(f"{word}.pid", "a") as file:
        file.write(f"{pid}\\n")

def wait(condition):
    while not condition():
        time.sleep(0.01)

def let_a_tick_pass():
    tick = _programs.current_tick()
    wait(lambda: _programs.current_tick() > tick)

# This helper is detached, and starts a program of its own between two jobs.
if os.environ.get(_programs.MARK_VARIABLE):
    script = "until [ -e fork ]; do sleep 0.1; done; sleep 600 & echo $! >>helpers-child.pid; wait"
    say("helper", subprocess.Popen(script, shell=True, start_new_session=True).pid)

@tasks.task
def start_a_helper():
    say("lazy", subprocess.Popen(["sleep", "600"]).pid)
    open("fork", "w").close()
    wait(lambda: os.path.exists("helpers-child.pid"))
    let_a_tick_pass()

@tasks.task
def detach(name):
    say(name, subprocess.Popen(["sleep", "600"], start_new_session=True).pid)

@tasks.task
def detach_through_a_shell():
    subprocess.run("sleep 600 & echo $! >orphan.pid", shell=True, start_new_session=True)
    subprocess.Popen("until [ -e begun ]; do sleep 0.1; done; sleep 600 & echo $! >grandchild.pid; wait", shell=True, start_new_session=True)
    let_a_tick_pass()

@tasks.task
def start_a_pool(method):
    global pool
    pool = concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context(method))
    say("pool", pool.submit(os.getpid).result())
    let_a_tick_pass()

@tasks.task(attempts=1)
def stay():
    if os.path.exists("begun"):
        return
    open("begun", "w").close()
    say("own", subprocess.Popen(["sleep", "600"], start_new_session=True).pid)
    subprocess.run("sleep 600 & echo $! >own-orphan.pid", shell=True)
    say("child", os.getpid())
    time.sleep(3600)

@tasks.task(attempts=1)
def give_way():
    say("given-up", subprocess.Popen(["sleep", "600"], start_new_session=True).pid)
    wait(lambda: current_job().is_abandoned)
    let_a_tick_pass()
"""


class Worker:
    def __init__(self, directory: Path, broker: Broker, queue: hqueue_sdk.Queue, process: subprocess.Popen[bytes]) -> None:
        self.directory = directory
        self.broker = broker
        self.queue = queue
        self.process = process

    def pid(self, word: str) -> int:
        file = self.directory / f"{word}.pid"
        wait(lambda: file.exists() and file.read_text().endswith("\n"))
        return int(file.read_text().split()[0])

    def finish(self, task: str, arguments: str = "") -> None:
        receipt = self.queue.put(task, arguments, key="other")
        wait(lambda: '"succeeded"' in self.broker.run("job", "q", str(receipt.job_id), "--format", "json"))

    def begin_a_long_job(self) -> None:
        self.queue.put("stay", "", key="long")
        self.pid("child")

    def give_up(self, key: str) -> None:
        self.broker.run("skip", "q", "tasks", "--key", key, "--interrupt", "--yes")

    def end_the_child(self, event: str) -> None:
        """Returns when the programs that have to end have been killed."""
        child = self.pid("child")
        if event == "a hang":
            self.give_up("long")
        elif event == "a crash":
            os.kill(child, signal.SIGKILL)
        elif event == "a stop":
            self.process.terminate()
        elif event == "a later signal":
            wait(lambda: self.process.terminate() or self.process.poll() is not None)
        else:
            self.process.kill()
        wait(lambda: not any(map(is_alive, (child, self.pid("own"), self.pid("own-orphan")))))
        self.process.terminate()
        self.process.wait(TIMEOUT)


@pytest.fixture
def worker(request: pytest.FixtureRequest, broker: Broker, queue: hqueue_sdk.Queue, tmp_path: Path) -> Iterator[Worker]:
    (tmp_path / "shop.py").write_text(SHOP)
    drain_timeout = "3600" if "a later signal" in request.node.name else "0"
    command = [sys.executable, "-m", "hqueue_sdk.tasks", "shop:tasks", "--drain-timeout", drain_timeout]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            assert process.stdout.readline().startswith(b"Running")
            yield Worker(tmp_path, broker, queue, process)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            for file in tmp_path.glob("*.pid"):
                for pid in filter(is_alive, map(int, file.read_text().split())):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)


@pytest.mark.parametrize("event", ["a hang", "a crash", "a stop", "a later signal", "the death of the parent"])
def test_the_programs_that_a_finished_job_has_detached_are_spared(worker: Worker, event: str) -> None:
    worker.finish("detach", '{"name": "earlier"}')
    worker.finish("detach_through_a_shell")
    worker.begin_a_long_job()
    worker.finish("detach", '{"name": "meanwhile"}')
    programs = {name: worker.pid(name) for name in ("earlier", "orphan", "grandchild", "meanwhile")}
    worker.end_the_child(event)
    assert [name for name, pid in programs.items() if not is_alive(pid)] == []


@pytest.mark.parametrize("event", ["a hang", "a crash", "the death of the parent"])
def test_helpers_end_with_their_child(worker: Worker, event: str) -> None:
    """The next child starts them again, and they may need the same socket."""
    worker.finish("start_a_helper")
    worker.begin_a_long_job()
    helpers = [worker.pid(name) for name in ("helper", "helpers-child", "lazy")]
    worker.end_the_child(event)
    wait(lambda: not any(map(is_alive, helpers)))


def test_a_job_that_was_given_up_has_not_finished(worker: Worker) -> None:
    worker.queue.put("give_way", "", key="short")
    program = worker.pid("given-up")
    worker.give_up("short")
    wait_until_consumed(worker.broker)
    worker.begin_a_long_job()
    worker.end_the_child("a crash")
    wait(lambda: not is_alive(program))


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_process_pool_ends_with_its_child(worker: Worker, method: str) -> None:
    worker.finish("start_a_pool", f'{{"method": "{method}"}}')
    worker.begin_a_long_job()
    worker.end_the_child("a crash")
    wait(lambda: not is_alive(worker.pid("pool")))


@pytest.mark.parametrize("is_older", [False, True])
def test_programs_are_also_found_without_proc(monkeypatch: pytest.MonkeyPatch, is_older: bool) -> None:
    monkeypatch.setattr(_programs, "_processes", _programs._from_ps)
    origins = _programs.Origins()
    origins.update("first 0")
    origins.update(f"oldest {sys.maxsize if is_older else _programs.current_tick()}")
    with subprocess.Popen("sleep 600 & echo $!; wait $!", shell=True, stdout=subprocess.PIPE, start_new_session=True) as shell:
        program = int(shell.stdout.readline())
        _programs.kill_programs("unused", _programs.programs_of(shell.pid), origins)
        if is_older:
            os.kill(program, signal.SIGTERM)
        assert shell.wait(TIMEOUT) == 128 + (signal.SIGTERM if is_older else signal.SIGKILL)
