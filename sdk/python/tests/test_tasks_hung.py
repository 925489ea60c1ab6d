"""Hung jobs end `Tasks.run`, and its process can then exit. The rules that all SDKs share are in sdk/conformance."""

import subprocess
import sys

import pytest
from helpers import TIMEOUT

from hqueue_sdk.testing import Broker

FRAME = """
import sys, threading
from concurrent.futures import ThreadPoolExecutor
from hqueue_sdk import Client
from hqueue_sdk.tasks import Tasks, _hung_exit

_hung_exit.EXIT_SECONDS = 1
tasks = Tasks("q", client=Client(sys.argv[1]))
never = threading.Event()
"""
BLOCKS_ITS_THREAD = """
@tasks.task(timeout=1)
def hang():
    never.wait()

hang.enqueue()
tasks.run(concurrency=1)
"""
WAITS_FOR_AN_EXECUTOR = BLOCKS_ITS_THREAD.replace("never.wait()", "ThreadPoolExecutor().submit(never.wait).result()")
BLOCKS_THE_EVENT_LOOP = """
@tasks.task
async def starved():
    pass

@tasks.task(timeout=1)
async def hang():
    threading.Thread(target=starved.enqueue).start()
    never.wait()

hang.enqueue()
tasks.run(concurrency=8)
"""


@pytest.mark.parametrize("program", [BLOCKS_ITS_THREAD, WAITS_FOR_AN_EXECUTOR, BLOCKS_THE_EVENT_LOOP], ids=["thread", "executor", "loop"])
def test_the_process_exits_with_the_error(broker: Broker, program: str) -> None:
    done = subprocess.run([sys.executable, "-c", FRAME + program, broker.url], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode == 1
    assert "HungError: the worker has stopped" in done.stderr
    assert "delivered" not in broker.run("attempts", "q", "tasks")
