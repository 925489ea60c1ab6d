"""Runs loads through the producer and the worker of one system."""

import signal
import time
from dataclasses import dataclass
from typing import NamedTuple

from processes import Processes
from programs import (
    BULK_BATCH,
    BULK_CALLERS,
    PATIENCE_SECONDS,
    Load,
    Producer,
    report_of,
    start_client,
)
from systems import System

# Only the pace of the run depends on this, because the programs take all times themselves.
POLL_SECONDS = 0.01
# A backlog is asked for in parts, each of which takes a few seconds at most.
FILL_JOBS = 25_000


@dataclass(frozen=True)
class Times:
    """Microseconds of the monotonic clock. The lists are in the order of the jobs. `called` has one entry for a bulk call."""

    called: list[int]
    started: list[int]
    finished: list[int]
    last_acknowledged: int
    repeated: int
    """Further runs of jobs that had already run."""


class Run(NamedTuple):
    """A line of the worker's report."""

    number: int
    started: int
    finished: int


class ClientPair:
    def __init__(self, system: System, url: str, processes: Processes, *, starts_worker: bool = True) -> None:
        self._system = system
        self.url = url
        self._processes = processes
        self._report = report_of(system, processes)
        self._report_offset = 0
        self.producer = Producer(system, url, processes)
        if starts_worker:
            self.start_worker()

    def start_worker(self) -> None:
        self.worker = start_client(self._system, self.url, self._processes, is_producer=False)

    def run(self, load: Load, *, pauses_worker: bool = False) -> Times:
        """Returns when every job has finished. A paused worker takes no CPU from the producer, and runs the jobs afterwards."""
        if pauses_worker:
            self.worker.send(signal.SIGSTOP)
        numbers, reply = self.producer.enqueue(load)
        if pauses_worker:
            self.worker.send(signal.SIGCONT)
        runs, repeated = self.wait_for(numbers)
        return Times(
            called=reply["called_us"],
            started=[run.started for run in runs],
            finished=[run.finished for run in runs],
            last_acknowledged=reply["acknowledged_us"],
            repeated=repeated,
        )

    def fill(self, jobs: int, work_ms: int, **more: str) -> range:
        """Enqueues a backlog with bulk calls, and returns the numbers of its jobs. `more` is added to the requests."""
        for done in range(0, jobs, FILL_JOBS):
            self.producer.enqueue(Load(min(FILL_JOBS, jobs - done), BULK_CALLERS, work_ms=work_ms, batch=BULK_BATCH), **more)
        return range(self.producer.next_number - jobs, self.producer.next_number)

    def stop(self) -> None:
        self.producer.process.stop()
        self.worker.stop()

    def wait_for(self, numbers: range) -> tuple[list[Run], int]:
        """Returns the first run of each job, and the number of other runs."""
        runs: dict[int, Run] = {}
        repeated = 0
        deadline = time.monotonic() + PATIENCE_SECONDS
        while len(runs) < len(numbers):
            time.sleep(POLL_SECONDS)
            for run in self.new_runs():
                if run.number in runs or run.number not in numbers:
                    repeated += 1
                else:
                    runs[run.number] = run
                    deadline = time.monotonic() + PATIENCE_SECONDS
            if time.monotonic() > deadline:
                raise self.worker.failure(f"has not run {len(numbers) - len(runs)} of {len(numbers)} jobs")
        return [runs[number] for number in numbers], repeated

    def wait_for_any(self) -> list[Run]:
        """Returns the new runs as soon as there is one."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not (runs := self.new_runs()):
            if time.monotonic() > deadline:
                raise self.worker.failure("has not run any job")
            time.sleep(POLL_SECONDS)
        return runs

    def new_runs(self) -> list[Run]:
        if self.worker.has_ended():
            raise self.worker.failure("has ended")
        with self._report.open("rb") as report:
            report.seek(self._report_offset)
            text = report.read()
        whole_lines = text[: text.rfind(b"\n") + 1]
        self._report_offset += len(whole_lines)
        return [Run(*map(int, line.split())) for line in whole_lines.splitlines()]
