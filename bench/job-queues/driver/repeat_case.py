"""Runs one backlog after another through a system, and causes a fault during each."""

import random
import statistics
import time
from dataclasses import dataclass, replace

import redis
from crew import Crew
from faults import Fault, eventually
from processes import Failure, Processes
from programs import Load, Producer
from repeat_counts import Counts, count, longest_pause
from servers import wait_for_line
from systems import Store, System, node

# A backlog lasts about 4 s. Its fault comes after 1 to 2 s, at any point between two of HQueue's checkpoints.
BACKLOG_JOBS = 1200
JOBS_BEFORE_FAULT = 320
# This is short beside the rest of the backlog.
POLL_SECONDS = 0.05


@dataclass(frozen=True)
class Shape:
    """Each shape can run 320 jobs per second."""

    processes: int = 2
    workers_per_process: int = 1
    slots_per_worker: int = 8
    keys: int = 50
    work_ms: int = 50


TWO_WORKERS = Shape()
WEBHOOK = Shape(processes=1, slots_per_worker=16)
# With 50 keys, most of these workers would be idle.
FLEET = Shape(workers_per_process=100, slots_per_worker=1, keys=400, work_ms=625)


@dataclass(frozen=True)
class RepeatCase:
    title: str
    fault: type[Fault]
    store: Store
    shape: Shape = TWO_WORKERS

    def producer(self) -> System:
        program = node("repeats-hqueue.ts" if self.store.is_hqueue else "with-bullmq.ts")
        return System("jobs", self.title, program.with_variable("JOBS_KEYS", self.shape.keys), self.store)

    def worker(self) -> System:
        if self.shape is WEBHOOK:
            return replace(self.producer(), program=node("repeats-webhook.ts"))
        program = node("repeats-hqueue.ts" if self.store.is_hqueue else "repeats-bullmq.ts")
        program = program.with_variable("JOBS_WORKERS", self.shape.workers_per_process)
        program = program.with_variable("JOBS_CONCURRENCY", self.shape.slots_per_worker)
        return replace(self.producer(), program=program)


@dataclass(frozen=True)
class Outcome:
    counts: Counts
    median_pause_seconds: float
    jobs_per_second: float
    """The median rate in the second before a fault."""


class Trial:
    def __init__(self, case: RepeatCase, processes: Processes) -> None:
        self._shape = case.shape
        self._is_hqueue = case.store.is_hqueue
        self._fault = case.fault(processes, case.store)
        self._producer = Producer(case.producer(), self._fault.url, processes)
        self._crew = Crew(case.worker(), self._fault.url, processes)
        self._subscriber = "webhook" if case.shape is WEBHOOK else "tasks"

    def run(self, faults: int) -> Outcome:
        self._start_workers()
        delays = random.Random(0)
        backlogs: dict[range, float] = {}
        for _ in range(faults):
            self._fault.prepare()
            jobs = self._enqueue()
            if not self._wait_for(jobs, JOBS_BEFORE_FAULT):
                raise Failure("delivery has stopped")
            time.sleep(delays.random())
            backlogs[jobs] = time.monotonic()
            self._fault.cause(self._crew)
            self._wait_for_every_key(jobs)
        # A job can run again for as long as the server regards it as unfinished.
        if not eventually(lambda: self._pending() == 0):
            raise Failure(f"the server still has {self._pending()} unfinished jobs")
        return self._outcome(backlogs)

    def _start_workers(self) -> None:
        """Runs backlogs without a fault until every worker has had a job."""
        jobs = self._enqueue()
        for _ in range(self._shape.processes):
            self._crew.add()
        if self._shape is WEBHOOK:
            address = wait_for_line(self._crew.members[0].process, r"http://\S+/")[0]
            options = ["--ordering", "key", "--connections", str(self._shape.slots_per_worker), "--from", "earliest"]
            self._fault.hqueue("add_subscriber", "jobs", self._subscriber, "--address", address, *options)
        self._wait_for_every_key(jobs)
        if not eventually(self._try_every_worker):
            raise Failure(f"only {self._crew.workers_that_ran()} workers have run a job")

    def _try_every_worker(self) -> bool:
        if self._crew.workers_that_ran() == self._shape.processes * self._shape.workers_per_process:
            return True
        self._wait_for_every_key(self._enqueue())
        return False

    def _enqueue(self) -> range:
        return self._producer.enqueue(Load(BACKLOG_JOBS, callers=1, work_ms=self._shape.work_ms, batch=BACKLOG_JOBS))[0]

    def _wait_for(self, jobs: range, finished: int) -> bool:
        return eventually(lambda: self._crew.finished_among(jobs) >= finished, POLL_SECONDS)

    def _wait_for_every_key(self, jobs: range) -> None:
        """Waits for each key's last job. BullMQ's stalled jobs may follow later, and a job that never finishes counts as lost."""
        self._wait_for(jobs[-self._shape.keys :], self._shape.keys)

    def _pending(self) -> int:
        if self._is_hqueue:
            subscriptions = self._fault.status()["subscriptions"]
            return int(next(each["lag_messages"] for each in subscriptions if each["name"] == self._subscriber))
        with redis.from_url(self._fault.url) as client:
            return int(sum(client.pipeline().llen("bull:jobs:wait").llen("bull:jobs:active").execute()))

    def _outcome(self, backlogs: dict[range, float]) -> Outcome:
        """`backlogs` has the time of each backlog's fault."""
        runs = self._crew.runs()
        pauses = []
        rates = []
        for jobs, faulted in backlogs.items():
            own = [run for run in runs if run.number in jobs]
            pauses.append(longest_pause(own, self._shape.keys))
            rates.append(sum(faulted - 1 < run.ended < faulted for run in own))
        counts = count(range(self._producer.next_number), runs, self._shape.keys if self._is_hqueue else None)
        return Outcome(counts, statistics.median(pauses), statistics.median(rates))
