"""The case `held` of `backlogs`: what the waiting jobs of a paused or unknown task cost. bench/README.md describes the method."""

import json
import os
import statistics
import sys
import time
from dataclasses import dataclass

import wording
from backlog_cases import BROKER_FLAGS
from client_pair import ClientPair
from contender import WAKE_UP
from paths import DATA
from processes import Failure, Processes
from servers import Servers
from systems import HQUEUE, System, node
from tables import table

KEYS = {"none": "No keys", "unique": "Unique keys", "parallel": "One parallel key"}
COLUMNS = ["Waiting", "Jobs per second", "Relative rate", "Broker CPU per job", "Idle CPU per second"]
# The broker writes its checkpoints and its record about a second after the last job.
SETTLE_SECONDS = 3


@dataclass(frozen=True)
class HeldSizes:
    held_jobs: int
    jobs_per_round: int
    idle_seconds: int


class Side:
    """A broker with its clients. `held_task` is `paused`, `unknown`, or None if nothing waits."""

    def __init__(self, processes: Processes, keys: str, held_task: str | None, sizes: HeldSizes) -> None:
        self.name = held_task or "nothing"
        self.rates: list[float] = []
        self._cpu_us_per_job: list[float] = []
        self._jobs = sizes.jobs_per_round
        url = Servers(processes, broker_flags=BROKER_FLAGS).hqueue(self.name)
        self.broker = processes.started[-1]
        program = node("with-held-tasks.ts").with_variable("JOBS_KEYS", keys)
        self._clients = ClientPair(System(self.name, self.name, program, HQUEUE), url, processes)
        self._clients.run(WAKE_UP)
        if held_task == "paused":
            command = [os.environ["HQUEUE_BIN"], "pause", "jobs", "tasks", "--topic", held_task]
            pause = processes.start("pause", command, environment={"HQUEUE_CONNECT": url})
            if pause.popen.wait() != 0:
                raise pause.failure("failed")
        # The worker warms up while the pause takes effect.
        self._run_jobs()
        if held_task:
            self._clients.fill(sizes.held_jobs, work_ms=0, task=held_task)

    def measure(self) -> None:
        cpu_before = self.broker.cpu_seconds()
        self.rates.append(self._jobs / self._run_jobs())
        self._cpu_us_per_job.append((self.broker.cpu_seconds() - cpu_before) * 1e6 / self._jobs)

    def cells(self, baseline: "Side") -> list[str]:
        ratios = [ours / usual for ours, usual in zip(self.rates, baseline.rates, strict=True)]
        return [
            self.name,
            wording.rounded(statistics.median(self.rates)),
            "" if self is baseline else wording.ratio(ratios),
            f"{wording.rounded(statistics.median(self._cpu_us_per_job))} µs",
        ]

    def _run_jobs(self) -> float:
        """Returns the seconds from the first enqueue to the end of the last job."""
        began = time.monotonic()
        runs, others = self._clients.wait_for(self._clients.fill(self._jobs, work_ms=0))
        if others:
            raise Failure(f"the worker of the broker '{self.name}' has run {others} held or finished jobs")
        return max(run.finished for run in runs) / 1e6 - began


def idle_cpu_ms_per_second(sides: list[Side], seconds: int) -> list[float]:
    time.sleep(SETTLE_SECONDS)
    before = {side: side.broker.cpu_seconds() for side in sides}
    time.sleep(seconds)
    return [(side.broker.cpu_seconds() - before[side]) * 1000 / seconds for side in sides]


def held_table(sizes: HeldSizes, rounds: int) -> str:
    rows = []
    for keys, title in KEYS.items():
        with Processes(DATA) as processes:
            sides = [Side(processes, keys, held_task, sizes) for held_task in (None, "paused", "unknown")]
            idle = idle_cpu_ms_per_second(sides, sizes.idle_seconds)
            order = list(sides)
            for _ in range(rounds):
                for side in order:
                    side.measure()
                # The order rotates, so that a drift in the machine's speed favours no broker.
                order.append(order.pop(0))
        for side, idle_ms in zip(sides, idle, strict=True):
            measured = {"case": "held", "keys": keys, "waiting": side.name, "per_second": side.rates, "idle_ms_per_second": idle_ms}
            print(json.dumps(measured), file=sys.stderr)
            rows.append([title, *side.cells(sides[0]), f"{idle_ms:.0f} ms"])
    return table(COLUMNS, rows)
