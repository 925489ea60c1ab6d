"""A Celery application that uses the transport of commit e569285. Frozen: do not edit.

program.py runs it in an empty directory, with an empty broker in HQUEUE_CONNECT. With arguments, it is the `celery` command.
"""

import os
import subprocess
import sys

import hqueue_sdk
import hqueue_sdk.celery
from celery import Celery, Task

# Only a failing run waits this long. It is shorter than the limit in program.py, so that the worker is stopped.
WAIT = 60

app = Celery("invoices", broker=os.environ["HQUEUE_CONNECT"], backend=f"file://{os.getcwd()}")
app.conf.update(
    broker_transport_options={"queue_prefix": "shop-", "partitions": 1, "ttl": 86400, "retry_for": WAIT, "tls": False},
    task_default_queue="a:b",
    task_acks_late=True,
    worker_prefetch_multiplier=1,
)
billed: list[int] = []


@app.task(name="bill")
def bill(invoice: int) -> list[int]:
    billed.append(invoice)
    return billed


@app.task(name="double", bind=True)
def double(task: Task, number: int) -> int:
    if not task.request.retries:
        raise task.retry(countdown=0.1)
    return 2 * number


def main() -> None:
    bills = [bill.apply_async([invoice], headers={"hq-key": "ann"}) for invoice in range(4)]
    with hqueue_sdk.connect() as client:
        assert [(job.topic, job.key) for job in client.queue("shop-a_3ab").scan()] == [("bill", "ann")] * 4
    # A revocation reaches a worker that starts later.
    bills[1].revoke()
    chain = (double.s(3) | double.s()).apply_async(countdown=0.1)

    flags = ["--pool=threads", "--concurrency=2", "--hostname=worker@shop"]
    with subprocess.Popen([sys.executable, __file__, "worker", *flags]) as worker:
        try:
            assert bills[-1].get(WAIT) == [0, 2, 3]
            assert chain.get(WAIT) == 12
            assert app.control.ping(["worker@shop"], timeout=WAIT) == [{"worker@shop": {"ok": "pong"}}]
            worker.terminate()
            assert worker.wait(WAIT) == 0
        finally:
            worker.kill()


if sys.argv[1:]:
    app.start(sys.argv[1:])
else:
    main()
