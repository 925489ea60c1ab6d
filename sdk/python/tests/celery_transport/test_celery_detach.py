"""A worker detaches when it is told to stop, because a broker that is stopping too waits only for workers that have."""

import pytest
from celery_rig import POOLS, Shop
from helpers import TIMEOUT

ANNOUNCING_CELERY = """
import celery
celery.maybe_patch_concurrency()

import os
from celery.bin.celery import main
from hqueue_sdk._stream import Stream

def announce(stream, detach=Stream.detach):
    detach(stream)
    if stream.unanswered:
        os.write(1, b"detached with a job\\n")

Stream.detach = announce
main()
"""


@pytest.mark.parametrize("pool", [*POOLS, "solo"])
def test_a_worker_detaches_while_its_task_is_running(shop: Shop, pool: str) -> None:
    shop.settings["worker_proc_alive_timeout"] = TIMEOUT
    worker = shop.start("python", "-c", ANNOUNCING_CELERY, "-A", "celery_shop", "worker", "--pool", pool, "-c", "2")
    shop.step.delay("long", is_held=True)
    shop.begun(1)
    worker.process.terminate()
    worker.expect("detached with a job")
    shop.release()
    assert worker.process.wait(TIMEOUT) == 0
    assert "could not report" not in worker.output
