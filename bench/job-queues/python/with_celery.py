"""Celery on Redis."""

import platform

import celery
from job import run_job
from producer import serve_loads
from settings import CONCURRENCY, URL, is_producer

app = celery.Celery("jobs", broker=URL)
# A job is acknowledged after it has run, as in the other systems. By default a crash loses the running jobs.
app.conf.task_acks_late = True
# The other systems store no results either.
app.conf.task_ignore_result = True
# Celery's guide to optimizing recommends a large prefetch for short tasks, and a connection for each thread that enqueues.
app.conf.worker_prefetch_multiplier = 64
app.conf.broker_pool_limit = CONCURRENCY
# No task has a rate limit, and the guide to tasks recommends turning them off in that case.
app.conf.worker_disable_rate_limits = True
task = app.task(run_job, name="job")


def enqueue_many(numbers: range, work_ms: int) -> None:
    # kombu sends a batch as one Redis pipeline. A `group` makes a round trip for each job, and `chunks` merges jobs into one.
    with app.producer_or_acquire() as producer, producer.batch(len(numbers)):
        for number in numbers:
            task.apply_async((number, work_ms), producer=producer)


def work() -> None:
    # A single worker has no others to exchange state with.
    alone = ["--without-gossip", "--without-mingle", "--without-heartbeat"]
    # The default pool of processes is as fast here as a pool of threads.
    app.worker_main(["worker", "--pool", "prefork", "--concurrency", str(CONCURRENCY), *alone])


if __name__ == "__main__":
    if is_producer():
        serve_loads(f"Celery {celery.__version__} on Python {platform.python_version()}", task.delay, enqueue_many)
    else:
        work()
