"""A Celery application that uses what commit e6430ea added to the transport. Frozen: do not edit.

program.py runs it, with an empty broker in HQUEUE_CONNECT. With arguments, it is the `celery` command.
"""

import os
import subprocess
import sys
import time

import hqueue_sdk
from celery import Celery

# Only a failing run waits this long. It is shorter than the limit in program.py, so that the worker is stopped.
WAIT = 60

# These replace the import of the transport, and its options.
os.environ["CELERY_LOADER"] = "hqueue_sdk.celery:Loader"
os.environ["CELERY_BROKER_URL"] = os.environ["HQUEUE_CONNECT"] + "?queue_prefix=shop-&partitions=1"

app = Celery("invoices")
app.conf.task_acks_late = True


@app.task(name="bill")
def bill(is_declined: bool) -> None:
    if is_declined:
        raise RuntimeError("on purpose")


def check_outcomes(queue: hqueue_sdk.Queue) -> None:
    job_ids = [message.job_id for message in queue.scan()]
    deadline = time.monotonic() + WAIT
    while (states := [queue.job_status(job_id).state for job_id in job_ids]) != ["succeeded", "dead"]:
        assert time.monotonic() < deadline, states
        time.sleep(0.05)
    failed = queue.job_status(job_ids[1], "celery")
    assert failed.reason == "no_letter", failed
    assert "on purpose" in failed.error, failed


def main() -> None:
    bill.delay(is_declined=False)
    bill.delay(is_declined=True)
    subprocess.run([sys.executable, __file__, "hqueue"], check=True)
    command = [sys.executable, __file__, "worker", "--pool=threads", "--concurrency=1", "--without-mingle"]
    with hqueue_sdk.connect() as client, subprocess.Popen(command) as worker:
        try:
            check_outcomes(client.queue("shop-celery"))
        finally:
            worker.kill()


if sys.argv[1:]:
    app.start(sys.argv[1:])
else:
    main()
