"""The cases of `history` that time the status of random jobs after a restart."""

import random
import statistics
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import hqueue_sdk
import wording
from client_pair import FILL_JOBS
from history_bed import QUEUE, SUBSCRIBER, Application, Broker
from hqueue_sdk.tasks import Tasks
from processes import Failure
from programs import Load

CALLERS = 4
COLUMNS = ["Jobs", "Median", "p99", "Slowest", f"p99, {CALLERS} callers", "History per job", "Peak memory"]
# Half of them come from one caller, so that each p99 rests on the ten slowest.
LOOKUPS = 2000
# Half a second of 5,000 jobs per second, which leave CPU time for the lookups.
BUSY_LOAD = Load(jobs=2500, callers=4, interval_us=2000, batch=10)
# The delayed jobs are due when even a producer of 20,000 jobs per second has enqueued them all.
DELAY_MS_PER_JOB = 0.05
# A job is cancelled right after its enqueue, and is overdue by the time of its lookup.
CANCELLED_DELAY_SECONDS = 3


def finished_jobs(broker: Broker, sizes: list[int]) -> Iterator[list[str]]:
    """One queue grows to each size in turn."""
    application = Application(broker, LOOKUPS / min(sizes))
    for jobs in sorted(sizes):
        application.fill(jobs - application.producer.next_number)
        application.finish()
        peak_mib = broker.process.peak_memory_mib()
        broker.restart()
        times = lookup_times(broker, application.sampled, "succeeded")
        peak_mib = max(peak_mib, broker.process.peak_memory_mib())
        yield [f"{jobs:,} succeeded", *times, f"{wording.rounded(broker.history_bytes() / jobs)} B", f"{peak_mib:.0f} MiB"]


def unbatched_jobs(broker: Broker, jobs: int) -> Iterator[list[str]]:
    """Single enqueues leave many small blocks in the store, among which a lookup has to find one."""
    application = Application(broker, LOOKUPS / jobs)
    for done in range(0, jobs, FILL_JOBS):
        application.producer.enqueue(Load(min(FILL_JOBS, jobs - done), CALLERS))
    application.finish()
    broker.restart()
    times = lookup_times(broker, application.sampled, "succeeded")
    yield [f"{jobs:,} from single enqueues", *times, f"{wording.rounded(broker.history_bytes() / jobs)} B", ""]


def dead_letters(broker: Broker, jobs: int) -> Iterator[list[str]]:
    application = Application(broker, LOOKUPS / jobs)
    application.fill(jobs, "rejected")
    application.finish()
    broker.restart()
    yield [f"{jobs:,} dead letters", *lookup_times(broker, application.sampled, "dead"), "", ""]
    broker.command("dlq", "drop", QUEUE, SUBSCRIBER, "--yes")
    broker.restart()
    yield [f"{jobs:,} dropped letters", *lookup_times(broker, application.sampled, "dead"), "", ""]


def delayed_jobs(broker: Broker, jobs: int) -> Iterator[list[str]]:
    """The jobs are due at one moment. Other jobs run before, during and after their release, and during the lookups."""
    delay_ms = round(jobs * DELAY_MS_PER_JOB)
    application = Application(broker, LOOKUPS / jobs, JOBS_DELAY_MS=delay_ms)
    cancelled = cancel_jobs(broker, min(jobs, LOOKUPS))
    due_at = time.monotonic() + delay_ms / 1000
    application.fill(jobs, "delayed")
    while time.monotonic() < due_at:
        application.producer.enqueue(BUSY_LOAD, task="other")
    application.fill(jobs, "other")
    application.finish()
    broker.restart()
    is_over = threading.Event()

    def keep_busy() -> None:
        while not is_over.is_set():
            application.producer.enqueue(BUSY_LOAD, task="other")

    # The producer and the worker reconnect before the lookups begin.
    application.fill(1, "other")
    application.finish()
    with ThreadPoolExecutor() as pool:
        busy = pool.submit(keep_busy)
        try:
            yield [f"{jobs:,} released, busy queue", *lookup_times(broker, application.sampled, "succeeded"), "", ""]
            yield [f"{len(cancelled):,} cancelled, busy queue", *lookup_times(broker, cancelled, "skipped"), "", ""]
        finally:
            is_over.set()
        busy.result()


def cancel_jobs(broker: Broker, jobs: int) -> list[str]:
    with hqueue_sdk.connect(broker.url) as client, ThreadPoolExecutor(CALLERS) as pool:
        tasks = Tasks(QUEUE, client=client)

        @tasks.task
        def never() -> None:
            """No worker has this task."""

        def enqueue_and_cancel(number: int) -> str:
            receipt = never.using(delay=CANCELLED_DELAY_SECONDS, name=str(number)).enqueue()
            tasks.cancel(name=str(number))
            return str(receipt.job_id)

        return list(pool.map(enqueue_and_cancel, range(jobs)))


def lookup_times(broker: Broker, job_ids: list[str], expected: str) -> list[str]:
    """No job is looked up twice, and nothing but the connection is warmed up."""
    job_ids = random.sample(job_ids, min(LOOKUPS, len(job_ids)))
    with hqueue_sdk.connect(broker.url) as client, ThreadPoolExecutor(CALLERS) as pool:
        tasks = Tasks(QUEUE, client=client)
        client.queue(QUEUE).lag(SUBSCRIBER)

        def time_ms(job_id: str) -> float:
            began = time.perf_counter()
            status = tasks.status(job_id)
            if status.state != expected:
                raise Failure(f"job {job_id} should be {expected}, but has {status}")
            return (time.perf_counter() - began) * 1000

        alone = list(map(time_ms, job_ids[::2]))
        together = list(pool.map(time_ms, job_ids[1::2]))
    return [f"{wording.rounded(ms)} ms" for ms in (statistics.median(alone), p99(alone), max(alone), p99(together))]


def p99(values: list[float]) -> float:
    return statistics.quantiles(values, n=100, method="inclusive")[98]
