"""`python -m hqueue_sdk.tasks` and its processes."""

import contextlib
import os
import signal
import subprocess
import sys

import pytest
from helpers import TIMEOUT, wait, wait_until_consumed

SHOP = """
import asyncio, ctypes, os, threading, time
from hqueue_sdk import current_job
from hqueue_sdk.tasks import Tasks, _child

_child._ALARM_SECONDS = 0.5
tasks = Tasks("q")
other = Tasks("other")
invalid = Tasks("no such name!")
running = threading.Lock()

def say(word):
    with open(word, "a") as file:
        file.write(f"{os.getpid()}\\n")

def is_first(word):
    say(word)
    return len(open(word).readlines()) == 1

@tasks.task
def alone():
    if not running.acquire(blocking=False):
        return say("overlapped")
    time.sleep(0.02)
    running.release()
    say("alone")

other.task(name="alone")(lambda: alone())

@tasks.task
def slow():
    say("slow")
    while not os.path.exists("gate"):
        if current_job().is_stopping:
            say("stopping")
        time.sleep(0.02)
    say("finished")

@tasks.task(timeout=0.5, retry_max=0.1)
def hang():
    if is_first("hang"):
        time.sleep(3600)

@tasks.task(timeout=0.5, retry_max=0.1)
async def block_the_loop():
    if is_first("block_the_loop"):
        time.sleep(3600)

@tasks.task(attempts=1)
async def bystander():
    if is_first("bystander"):
        await asyncio.sleep(3600)

@tasks.task(retry_max=0.1)
def crash():
    if is_first("crash"):
        os._exit(3)

@tasks.task(retry_max=0.1)
def hold_the_gil():
    if is_first("hold_the_gil"):
        ctypes.PyDLL(None).sleep(3600)
"""


@pytest.fixture
def start(broker, tmp_path):
    def start(*arguments):
        command = [sys.executable, "-m", "hqueue_sdk.tasks", *arguments]
        environment = os.environ | {"HQUEUE_CONNECT": broker.url}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, env=environment, start_new_session=True, **pipes))
        stack.callback(process.kill)
        return process

    (tmp_path / "shop.py").write_text(SHOP)
    with contextlib.ExitStack() as stack:
        yield start


@pytest.fixture
def said(tmp_path):
    """Waits until a word was said often enough, and returns the ids of the processes that said it."""

    def said(word, count=1):
        file = tmp_path / word
        wait(lambda: file.exists() and len(file.read_text().split()) >= count)
        return file.read_text().split()

    return said


def errors_of(process, status):
    """The children have the same pipes, so this also waits for them."""
    _, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == status, errors
    return errors


def test_queues_are_announced_and_share_the_concurrency(start, said, client, queue):
    for each in [queue, client.ensure_queue("other", partitions=1, ttl=3600)] * 5:
        each.put("alone", "")
    worker = start("shop:tasks", "shop:other", "--concurrency", "1")
    printed = {worker.stdout.readline() for _ in range(4)}
    assert printed > {"Running the tasks of queue q\n", "Running the tasks of queue other\n", "  Tasks: alone\n"}
    said("alone", 10)
    worker.terminate()
    errors_of(worker, 0)


def test_a_process_is_replaced_after_max_jobs(start, said, queue):
    for _ in range(5):
        queue.put("alone", "", key="k")
    start("shop:tasks", "--max-jobs", "2")
    pids = said("alone", 5)
    assert max(map(pids.count, pids)) == 2


def test_a_process_with_a_hung_job_is_replaced_and_finishes_its_other_jobs(start, said, queue, tmp_path):
    start("shop:tasks", "--drain-timeout", "0")
    queue.put("slow", "", key="a")
    [old] = said("slow")
    queue.put("hang", "", key="b")
    assert said("hang", 2)[1] != old
    (tmp_path / "gate").touch()
    assert said("finished") == [old]
    wait(lambda: not os.path.exists(f"/proc/{old}"))


def test_async_jobs_leave_a_loop_that_a_hung_job_blocks(start, said, queue):
    start("shop:tasks")
    queue.put("bystander", "", key="a")
    [old] = said("bystander")
    queue.put("block_the_loop", "", key="b")
    assert said("bystander", 2)[1] != old
    wait(lambda: not os.path.exists(f"/proc/{old}"))


@pytest.mark.parametrize("task", ["crash", "hold_the_gil"])
def test_a_lost_process_is_replaced(start, said, broker, queue, task):
    broker.run("add_subscriber", "q", "tasks", "--from", "earliest", "--ordering", "key", "--worker-timeout", "5s")
    queue.put(task, "")
    worker = start("shop:tasks")
    old = said(task, 2)[0]
    worker.terminate()
    assert f"worker process {old} has ended" in errors_of(worker, 0)


@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_a_signal_drains_every_process(start, said, broker, queue, tmp_path, kill):
    worker = start("shop:tasks", "--processes", "2", "--concurrency", "1")
    for key in "ab":
        queue.put("slow", "", key=key)
    assert len(set(said("slow", 2))) == 2
    kill(worker.pid, signal.SIGTERM)
    wait(lambda: len(set(said("stopping"))) == 2)
    (tmp_path / "gate").touch()
    errors_of(worker, 0)
    wait_until_consumed(broker)


def test_children_end_with_their_parent(start, said, queue):
    worker = start("shop:tasks")
    queue.put("slow", "")
    said("slow")
    worker.kill()
    errors_of(worker, -signal.SIGKILL)


@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        ("shop", 2, "shop.jobs:tasks"),
        ("shop:tasks --processes 0", 2, "positive"),
        ("missing:tasks", 1, "No module named 'missing'"),
        ("shop:slow", 1, "must be a Tasks object"),
        ("shop:tasks shop:invalid", 1, "no such name!"),
    ],
)
def test_a_mistake_ends_the_command(start, arguments, status, text):
    assert text in errors_of(start(*arguments.split()), status)
