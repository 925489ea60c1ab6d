"""Background jobs, through the SDK's tasks."""

import contextlib
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from random import Random

from hqueue_sdk import Reject
from hqueue_sdk.tasks import Task, Tasks, current_message
from servers import Deployment
from tally import Tally, TrainingFailed, in_parallel, wait_until

BULK_JOBS = 300


@dataclass(frozen=True)
class Job:
    task: int
    key: str | None
    seconds: float
    # "succeed", "fail once" or "reject".
    behaviour: str = "succeed"


class Application:
    """A queue with its tasks, a producer and the jobs that it will run."""

    def __init__(self, deployment: Deployment, queue: str, jobs: list[Job], stack: contextlib.ExitStack) -> None:
        self.jobs = jobs
        self.tally = Tally(len(jobs))
        self._deployment = deployment
        self._queue = queue
        self._stack = stack
        self.producer, self._tasks = self._declare()

    def _run(self, number: int, note: str) -> None:
        job = self.jobs[number]
        if job.seconds:
            time.sleep(job.seconds)
        if job.behaviour == "fail once" and current_message().attempt == 1:
            raise ConnectionError(note)
        self.tally.add(number)
        if job.behaviour == "reject":
            raise Reject(note)

    def _declare(self) -> tuple[Tasks, list[Task[[int, str], None]]]:
        tasks = Tasks(self._queue, client=self._stack.enter_context(self._deployment.connect()))
        count = 1 + max(job.task for job in self.jobs)
        return tasks, [tasks.task(name=f"task-{n}", retry_min=0.05, retry_max=0.2)(self._run) for n in range(count)]

    def start_workers(self, workers: int, slots: int) -> None:
        """Each has its own connections."""
        fleet = [self._declare()[0] for _ in range(workers)]
        for tasks in fleet:
            thread = threading.Thread(target=tasks.run, kwargs={"concurrency": slots}, daemon=True)
            thread.start()
            self._stack.callback(thread.join)
        for tasks in fleet:
            self._stack.callback(tasks.stop)

    def enqueue(self, number: int, delay: float | None = None, name: str | None = None) -> str | None:
        job = self.jobs[number]
        return self._tasks[job.task].using(key=job.key, delay=delay, name=name).enqueue(number, note_of(number)).job_id

    def enqueue_in_bulk(self, numbers: range, delay: float | None = None, *, are_named: bool = False) -> None:
        for first in range(0, len(numbers), BULK_JOBS):
            bulk = []
            for number in numbers[first : first + BULK_JOBS]:
                job = self.jobs[number]
                task = self._tasks[job.task].using(key=job.key, delay=delay, name=f"reminder-{number}" if are_named else None)
                bulk.append(task.job(number, note_of(number)))
            self.producer.enqueue_many(bulk)


def note_of(number: int) -> str:
    return "note " * (number % 40)


def draw(random: Random, count: int, tasks: int, keys: int, seconds: tuple[float, float] = (0, 0)) -> list[Job]:
    return [Job(random.randrange(tasks), f"account-{random.randrange(keys)}" if keys else None, random.uniform(*seconds)) for _ in range(count)]


@contextlib.contextmanager
def running(deployment: Deployment, queue: str, jobs: list[Job]) -> Iterator[Application]:
    """Leaving the block waits until every job has run."""
    with contextlib.ExitStack() as stack:
        application = Application(deployment, queue, jobs, stack)
        yield application
        application.tally.wait()


def live(deployment: Deployment, random: Random) -> None:
    """Single enqueues to workers that keep up: first one at a time, and then from many callers."""
    for callers, keys, workers, seconds in [(1, 200, 6, (0.0, 0.01)), (12, 0, 1, (0.0, 0.0))]:
        jobs = draw(random, deployment.scaled(1000 if callers == 1 else 4000), 5, keys, seconds)
        with running(deployment, f"live-{callers}", jobs) as application:
            application.start_workers(workers, slots=12)
            in_parallel(callers, application.enqueue, range(len(jobs)))


def backlogs(deployment: Deployment, random: Random) -> None:
    """Stored jobs of many tasks: on many small workers without and with keys, and instant ones on a few large workers."""
    for keys, workers, slots, seconds in [(0, 60, 1, (0.01, 0.05)), (700, 24, 4, (0.01, 0.08)), (5000, 2, 24, (0.0, 0.0))]:
        jobs = draw(random, deployment.scaled(4000), 30, keys, seconds)
        with running(deployment, f"backlog-{keys}", jobs) as application:
            application.enqueue_in_bulk(range(len(jobs)))
            application.start_workers(deployment.scaled(workers), slots)
            deployment.run("status", f"backlog-{keys}")


def long(deployment: Deployment, random: Random) -> None:
    """Jobs that run for long enough that workers give back the rest of a push."""
    jobs = draw(random, deployment.scaled(40), 3, 0, (1.0, 1.6)) + draw(random, deployment.scaled(1600), 20, 0, (0.22, 0.5))
    with running(deployment, "long", jobs) as application:
        application.enqueue_in_bulk(range(len(jobs)))
        application.start_workers(deployment.scaled(20), slots=20)


def failures(deployment: Deployment, random: Random) -> None:
    behaviours = ["reject", "fail once", "fail once", *["succeed"] * 17]
    drawn = draw(random, deployment.scaled(600), 4, 300)
    jobs = [Job(job.task, job.key, job.seconds, behaviours[number % len(behaviours)]) for number, job in enumerate(drawn)]
    with running(deployment, "failures", jobs) as application:
        application.start_workers(2, slots=8)
        job_ids = [application.enqueue(number) for number in range(len(jobs))]

        def check(number: int) -> None:
            state = "dead" if jobs[number].behaviour == "reject" else "succeeded"
            wait_until(lambda: application.producer.status(job_ids[number]).state == state, f"job {number} to be {state}")

        in_parallel(1, check, range(0, len(jobs), 5))


def delays(deployment: Deployment, random: Random) -> None:
    """Delayed jobs with and without names. Some reminders are cancelled, and the others are replaced by ones that are due soon."""
    jobs = draw(random, deployment.scaled(3000), 4, 500)
    plain = range(0, len(jobs), 2)
    named = range(1, len(jobs), 2)
    with running(deployment, "delays", jobs) as application:
        application.start_workers(2, slots=8)
        application.enqueue_in_bulk(named, delay=3600, are_named=True)
        for number in named[::20]:
            if not application.producer.cancel(f"reminder-{number}", key=jobs[number].key):
                raise TrainingFailed(f"reminder {number} was not pending")
            application.enqueue(number, delay=random.uniform(0.05, 0.3))
        application.enqueue_in_bulk(plain, delay=0.3)
        application.enqueue_in_bulk(named, delay=0.2, are_named=True)
