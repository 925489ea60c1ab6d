"""Starts the programs of a system, and talks to its producer. bench/README.md describes the interface."""

import json
import os
import select
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from processes import Failure, Process, Processes
from systems import System

# The number of jobs that a worker runs at once, and the most callers that a producer has.
CONCURRENCY = 16
# A load takes a second or two, and a program starts in a few. HQueue's SDKs report an error after 30 s of retries.
PATIENCE_SECONDS = 40
# A few large bulk calls at a time keep both the producer and the server busy.
BULK_BATCH = 1000
BULK_CALLERS = 4


@dataclass(frozen=True)
class Load:
    jobs: int
    callers: int
    interval_us: int = 0
    work_ms: int = 0
    batch: int = 0
    """The jobs in each bulk call. With 0, they are enqueued singly."""


def report_of(system: System, processes: Processes) -> Path:
    return processes.directory / f"{system.name}.report"


def start_client(system: System, url: str, processes: Processes, *, is_producer: bool) -> Process:
    report = report_of(system, processes)
    report.touch()
    environment = {
        "JOBS_URL": url,
        "JOBS_CONCURRENCY": str(CONCURRENCY),
        "JOBS_REPORT": str(report),
    }
    command = system.program.command
    if is_producer:
        return processes.start(f"{system.name}-producer", [*command, "produce"], environment=environment, piped=True)
    return processes.start(f"{system.name}-worker", [*(system.program.worker_command or command), "work"], environment=environment)


class Producer:
    def __init__(self, system: System, url: str, processes: Processes) -> None:
        self.next_number = 0
        self.process = start_client(system, url, processes, is_producer=True)
        # The producer answers once it has created any tables that the worker needs.
        self.version = str(self._read_reply()["version"])

    def enqueue(self, load: Load, **more: str) -> tuple[range, dict[str, Any]]:
        """Returns the numbers of the jobs and the producer's reply. `more` is added to the request."""
        first = self.next_number
        self.next_number += load.jobs
        request = {"first": first, **asdict(load), **more}
        assert self.process.popen.stdin is not None
        try:
            os.write(self.process.popen.stdin.fileno(), json.dumps(request).encode() + b"\n")
        except BrokenPipeError:
            raise self.process.failure("has ended") from None
        return range(first, self.next_number), self._read_reply()

    def _read_reply(self) -> dict[str, Any]:
        output = self.process.popen.stdout
        assert output is not None
        readable = select.select([output], [], [], PATIENCE_SECONDS)[0]
        if not readable:
            raise self.process.failure(f"has not answered for {PATIENCE_SECONDS} s")
        line = output.readline()
        if not line:
            raise self.process.failure("has ended")
        try:
            return dict(json.loads(line))
        except ValueError:
            raise Failure(f"{self.process.name} has printed {line!r} instead of a reply") from None
