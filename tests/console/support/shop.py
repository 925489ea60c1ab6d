"""A worker with 20 tasks on the queue `jobs`. `send_invoice` fails until a line arrives on standard input."""

import sys
import threading

from hqueue_sdk.tasks import Tasks

tasks = Tasks("jobs")
fixed = threading.Event()


@tasks.task(attempts=2, retry_min=0.01, retry_max=0.01)
def send_invoice(customer: str) -> None:
    if not fixed.is_set():
        look_up_vat({"name": customer})


def look_up_vat(record: dict[str, str]) -> str:
    return record["vat"]


def succeed(customer: str) -> None:
    pass


def wait_for_fix() -> None:
    sys.stdin.readline()
    fixed.set()
    print("done", flush=True)


for number in range(19):
    tasks.task(name=f"chore\\{number:02}")(succeed)
threading.Thread(target=wait_for_fix, daemon=True).start()
tasks.run(concurrency=4)
