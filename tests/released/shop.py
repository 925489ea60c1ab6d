"""The application that runs during an upgrade, with the release's SDK: shop.py (work | produce | repeat) KEY...

It appends each event to a file of that name in the working directory, as a line `KEY VALUE`.
"""

import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import hqueue_sdk
from hqueue_sdk.tasks import Tasks, current_message

COMMAND, *KEYS = sys.argv[1:]
# This pace leaves two cores enough time for three unoptimised brokers.
PAUSE_SECONDS = 0.25
# Every key gets a delayed job and a failing one in this many rounds.
ROUNDS = 8

# With local logs, an enqueue has to outlast the restart of its partition's broker.
tasks = Tasks("shop", retry_for=60)


def record(event: str, key: object, value: object) -> None:
    with Path(event).open("ab", buffering=0) as file:
        file.write(f"{key} {value}\n".encode())


@tasks.task
def bill(number: int) -> None:
    record("billed", current_message().key, number)


@tasks.task
def remind(number: int) -> None:
    record("reminded", current_message().key, number)


@tasks.task(attempts=2, retry_min=0.05)
def refund(number: int) -> None:
    if not Path("repaired").exists():
        raise ConnectionError("the bank is closed")
    record("refunded", current_message().key, number)


@tasks.task(every=1)
def tick() -> None:
    record("ticked", "tick", current_message().headers["hq-due"].decode())


def enqueue_bill(key: str, number: int) -> bool:
    """Returns whether the broker already had the job."""
    return bill.using(key=key, idempotency_key=f"bill-{key}-{number}").enqueue(number).duplicate


def produce_for(key: str, stopping: threading.Event) -> None:
    for number in itertools.count():
        enqueue_bill(key, number)
        record("bills", key, number)
        if number % ROUNDS == 0:
            remind.using(key=key, idempotency_key=f"remind-{key}-{number}", delay=2).enqueue(number)
            record("reminders", key, number)
            refund.using(key=key, idempotency_key=f"refund-{key}-{number}").enqueue(number)
            record("refunds", key, number)
        if stopping.wait(PAUSE_SECONDS):
            return


def produce() -> None:
    """Enqueues jobs until the input ends. Two of them are not due before the test ends."""
    for key in ("to-cancel", "to-retry"):
        record("postponed", key, remind.using(key=key, delay=86400).enqueue(0).job_id)
    stopping = threading.Event()
    with ThreadPoolExecutor(len(KEYS)) as pool:
        producers = [pool.submit(produce_for, key, stopping) for key in KEYS]
        for producer in producers:
            # A producer that fails ends the others, so that the test sees its error.
            producer.add_done_callback(lambda _: stopping.set())
        threading.Thread(target=lambda: (sys.stdin.read(), stopping.set()), daemon=True).start()
        for producer in producers:
            producer.result()


def repeat() -> None:
    """Enqueues the first job of each key again."""
    assert all(enqueue_bill(key, 0) for key in KEYS), "an idempotency key is forgotten"


if __name__ == "__main__":
    record("sdk", "path", hqueue_sdk.__file__)
    {"work": tasks.run, "produce": produce, "repeat": repeat}[COMMAND]()
