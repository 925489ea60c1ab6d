"""The worker processes of `repeats`, and the runs that they have recorded."""

import math
import time
from dataclasses import replace

from processes import Processes
from programs import report_of, start_client
from repeat_counts import Run
from systems import System


class Member:
    """A process and its report, whose lines are `WORKER NUMBER STARTED` and `WORKER NUMBER STARTED FINISHED`."""

    def __init__(self, system: System, url: str, processes: Processes) -> None:
        self.process = start_client(system, url, processes, is_producer=False)
        self.killed_at = math.inf
        self._report = report_of(system, processes)
        self._offset = 0

    def new_lines(self) -> list[list[int]]:
        if self.killed_at == math.inf and self.process.has_ended():
            raise self.process.failure("has ended")
        with self._report.open("rb") as report:
            report.seek(self._offset)
            lines = [line for line in report.read().splitlines(keepends=True) if line.endswith(b"\n")]
        self._offset += sum(map(len, lines))
        return [list(map(int, line.split())) for line in lines]


class Crew:
    def __init__(self, system: System, url: str, processes: Processes) -> None:
        self.members: list[Member] = []
        self._system = system
        self._url = url
        self._processes = processes
        self._workers: set[tuple[Member, int]] = set()
        self._finished: set[int] = set()
        self._ends_us: dict[tuple[Member, int, int], int | None] = {}

    def add(self) -> None:
        system = replace(self._system, name=f"crew-{len(self.members)}")
        self.members.append(Member(system, self._url, self._processes))

    def kill_oldest(self) -> None:
        member = next(member for member in self.members if member.killed_at == math.inf)
        member.killed_at = time.monotonic()
        member.process.stop()

    def workers_that_ran(self) -> int:
        self._read()
        return len(self._workers)

    def finished_among(self, jobs: range) -> int:
        self._read()
        return len(self._finished.intersection(jobs))

    def runs(self) -> list[Run]:
        """Returns all runs in the order of their starts."""
        self._read()
        runs = []
        for (member, number, started_us), end_us in self._ends_us.items():
            ended = member.killed_at if end_us is None else end_us / 1e6
            runs.append(Run(number, started_us / 1e6, ended, has_finished=end_us is not None))
        return sorted(runs, key=lambda run: run.started)

    def _read(self) -> None:
        for member in self.members:
            for worker, number, started_us, *end in member.new_lines():
                self._workers.add((member, worker))
                self._ends_us[member, number, started_us] = end[0] if end else None
                if end:
                    self._finished.add(number)
