"""Talks to the producer and the worker of one system. bench/README.md describes the interface."""

import json
import os
import select
import signal
import time
from dataclasses import dataclass
from typing import Any

from paths import INSTALLED
from processes import Failure, Processes
from systems import System

# The number of jobs that a worker runs at once, and the most callers that a producer has.
CONCURRENCY = 16
# A load takes a second or two, and a program starts in a few. A job counts as lost when none has finished for this long.
PATIENCE_SECONDS = 30
# Only the pace of the run depends on this, because the programs take all times themselves.
POLL_SECONDS = 0.01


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


class ClientPair:
    def __init__(self, system: System, url: str, processes: Processes) -> None:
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
        self._worker = processes.start(f"{system.name}-worker", [*command, "work"], environment=environment)

    def run(self, load: Load) -> Times:
        """Returns when every job has finished."""
        numbers = range(self._next_number, self._next_number + load.jobs)
        self._next_number = numbers.stop
        if load.pauses_worker:
            self._worker.send(signal.SIGSTOP)
        self._ask(load, numbers.start)
        reply = self._read_reply()
        if load.pauses_worker:
            self._worker.send(signal.SIGCONT)
        return self._collect(numbers, reply["called_us"], reply["acknowledged_us"])

    def stop(self) -> None:
        self._producer.stop()
        self._worker.stop()

    def _ask(self, load: Load, first: int) -> None:
        request = {"first": first, "jobs": load.jobs, "callers": load.callers, "interval_us": load.interval_us, "work_ms": load.work_ms}
        assert self._producer.popen.stdin is not None
        try:
            os.write(self._producer.popen.stdin.fileno(), json.dumps(request).encode() + b"\n")
        except BrokenPipeError:
            raise self._producer.failure("has ended") from None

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

    def _collect(self, numbers: range, called: list[int], last_acknowledged: int) -> Times:
        runs: dict[int, tuple[int, int]] = {}
        repeated = 0
        deadline = time.monotonic() + PATIENCE_SECONDS
        while len(runs) < len(numbers):
            time.sleep(POLL_SECONDS)
            for line in self._new_report_lines():
                number, started, finished = map(int, line.split())
                if number in runs or number not in numbers:
                    repeated += 1
                else:
                    runs[number] = (started, finished)
                    deadline = time.monotonic() + PATIENCE_SECONDS
            if self._worker.has_ended():
                raise self._worker.failure("has ended")
            if time.monotonic() > deadline:
                raise self._worker.failure(f"has not run {len(numbers) - len(runs)} of {len(numbers)} jobs")
        return Times(
            called=called,
            started=[runs[number][0] for number in numbers],
            finished=[runs[number][1] for number in numbers],
            last_acknowledged=last_acknowledged,
            repeated=repeated,
        )

    def _new_report_lines(self) -> list[bytes]:
        with self._report.open("rb") as report:
            report.seek(self._report_offset)
            text = report.read()
        whole_lines = text[: text.rfind(b"\n") + 1]
        self._report_offset += len(whole_lines)
        return whole_lines.splitlines()
