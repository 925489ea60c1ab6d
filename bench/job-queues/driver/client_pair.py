"""Talks to the producer and the worker of one system. bench/README.md describes the interface."""

import json
import os
import select
import signal
import time
from dataclasses import dataclass
from typing import Any, NamedTuple

from paths import INSTALLED
from processes import Failure, Processes
from systems import System

# The number of jobs that a worker runs at once, and the most callers that a producer has.
CONCURRENCY = 16
# A load takes a second or two, and a program starts in a few. A job counts as lost when none has finished for this long.
PATIENCE_SECONDS = 30
# Only the pace of the run depends on this, because the programs take all times themselves.
POLL_SECONDS = 0.01
# A backlog is asked for in parts, each of which takes a few seconds at most.
FILL_JOBS = 25_000
# A few large bulk calls at a time keep both the producer and the server busy.
FILL_BATCH = 1000
FILL_CALLERS = 4


@dataclass(frozen=True)
class Load:
    jobs: int
    callers: int
    interval_us: int = 0
    work_ms: int = 0
    pauses_worker: bool = False
    """The worker is stopped until all jobs are enqueued, so that it takes no CPU from the producer."""


@dataclass(frozen=True)
class Times:
    """Microseconds of the monotonic clock. The lists have an entry for each job, in the same order."""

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
    def __init__(self, system: System, url: str, processes: Processes, backlog: int = 0) -> None:
        """`backlog` is a number of empty jobs that are enqueued before the worker starts."""
        self._report = processes.directory / f"{system.name}.report"
        self._report.touch()
        self._report_offset = 0
        self._next_number = 0
        environment = {
            "JOBS_URL": url,
            "JOBS_CONCURRENCY": str(CONCURRENCY),
            "JOBS_REPORT": str(self._report),
            "PATH": f"{INSTALLED}/nodejs/bin:{os.environ['PATH']}",
        }
        command = system.program.command
        self._producer = processes.start(f"{system.name}-producer", [*command, "produce"], environment=environment, piped=True)
        # The producer answers once it has created the queue or the tables, which the worker needs.
        self.version = str(self._read_reply()["version"])
        self.fill(backlog, work_ms=0)
        self._worker = processes.start(f"{system.name}-worker", [*command, "work"], environment=environment)

    def run(self, load: Load) -> Times:
        """Returns when every job has finished."""
        if load.pauses_worker:
            self._worker.send(signal.SIGSTOP)
        numbers, reply = self.enqueue(load)
        if load.pauses_worker:
            self._worker.send(signal.SIGCONT)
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
            self.enqueue(Load(min(FILL_JOBS, jobs - done), FILL_CALLERS, work_ms=work_ms), batch=FILL_BATCH, **more)
        return range(self._next_number - jobs, self._next_number)

    def stop(self) -> None:
        self._producer.stop()
        self._worker.stop()

    def enqueue(self, load: Load, **more: int | str) -> tuple[range, dict[str, Any]]:
        """Returns the numbers of the jobs and the producer's reply. `more` is added to the request."""
        first = self._next_number
        self._next_number += load.jobs
        request = {"first": first, "jobs": load.jobs, "callers": load.callers, "interval_us": load.interval_us, "work_ms": load.work_ms}
        assert self._producer.popen.stdin is not None
        try:
            os.write(self._producer.popen.stdin.fileno(), json.dumps(request | more).encode() + b"\n")
        except BrokenPipeError:
            raise self._producer.failure("has ended") from None
        return range(first, self._next_number), self._read_reply()

    def _read_reply(self) -> dict[str, Any]:
        output = self._producer.popen.stdout
        assert output is not None
        readable = select.select([output], [], [], PATIENCE_SECONDS)[0]
        if not readable:
            raise self._producer.failure(f"has not answered for {PATIENCE_SECONDS} s")
        line = output.readline()
        if not line:
            raise self._producer.failure("has ended")
        try:
            return dict(json.loads(line))
        except ValueError:
            raise Failure(f"{self._producer.name} has printed {line!r} instead of a reply") from None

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
                raise self._worker.failure(f"has not run {len(numbers) - len(runs)} of {len(numbers)} jobs")
        return [runs[number] for number in numbers], repeated

    def new_runs(self) -> list[Run]:
        if self._worker.has_ended():
            raise self._worker.failure("has ended")
        with self._report.open("rb") as report:
            report.seek(self._report_offset)
            text = report.read()
        whole_lines = text[: text.rfind(b"\n") + 1]
        self._report_offset += len(whole_lines)
        return [Run(*map(int, line.split())) for line in whole_lines.splitlines()]
