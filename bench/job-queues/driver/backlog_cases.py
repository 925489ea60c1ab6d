"""The measurements of `backlogs`. Each has a server of its own. docs/benchmarks.md describes the method."""

import math
import time
from dataclasses import dataclass
from pathlib import Path

from client_pair import ClientPair
from contender import WAKE_UP
from paths import DATA
from processes import Failure, Processes
from programs import CONCURRENCY, Load
from servers import Servers
from systems import DEFAULT_REDIS, HQUEUE, System, node

BROKER_FLAGS = ("--memory-limit", "256MiB")
WORK_MS = 20
# The quiet jobs then need a twentieth of the slots.
QUIET_INTERVAL_US = 25_000
# The time of a hundred jobs in a row. A quiet job that has not run by then is waiting behind the backlog.
GRACE_SECONDS = 2


def with_tasks(name: str, title: str, customers: int) -> System:
    return System(name, title, node("with-busy-tasks.ts").with_variable("JOBS_CUSTOMERS", customers), HQUEUE)


ONE_TASK = with_tasks("task", "One task", 0)
SYSTEMS = [
    ONE_TASK,
    with_tasks("customer", "One customer", 1),
    with_tasks("customers", "1,000 customers", 1000),
    System("bullmq", "BullMQ", node("with-bullmq.ts"), DEFAULT_REDIS),
]


@dataclass(frozen=True)
class Fairness:
    fill_seconds: float
    busy_share: float
    peak_mib: float
    waits_ms: list[float | None]
    """For each quiet job, in order. None means that it has not started."""

    def percentile(self, percent: int) -> float | None:
        started = sorted(wait for wait in self.waits_ms if wait is not None)
        rank = math.ceil(len(self.waits_ms) * percent / 100)
        return started[rank - 1] if rank <= len(started) else None


def fairness(system: System, jobs: int, quiet_jobs: int, settle_seconds: float) -> Fairness:
    with Processes(DATA) as processes:
        url = system.store.url(Servers(processes, broker_flags=BROKER_FLAGS), system.name)
        [server] = processes.started
        clients = ClientPair(system, url, processes)
        clients.run(WAKE_UP)
        fill_began = time.monotonic()
        clients.fill(jobs, WORK_MS)
        fill_seconds = time.monotonic() - fill_began
        time.sleep(settle_seconds)
        # With a caller for each job, a slow enqueue does not put off the later ones.
        numbers, reply = clients.producer.enqueue(Load(quiet_jobs, quiet_jobs, QUIET_INTERVAL_US, WORK_MS))
        time.sleep(GRACE_SECONDS)
        runs = clients.new_runs()
        peak_mib = server.peak_memory_mib()

    if len({run.number for run in runs if run.number not in numbers}) >= jobs:
        raise Failure("the backlog ran out before the measurement ended")
    called = dict(zip(numbers, reply["called_us"], strict=True))
    begin = min(called.values())
    end = max(called.values())
    busy_us = sum(max(0, min(run.finished, end) - max(run.started, begin)) for run in runs)
    first_start = {run.number: run.started for run in reversed(runs)}
    waits_ms = [(first_start[number] - called[number]) / 1000 if number in first_start else None for number in numbers]
    return Fairness(fill_seconds, busy_us / (CONCURRENCY * (end - begin)), peak_mib, waits_ms)


def drain_rate(broker: Path | None, jobs: int) -> float:
    """Returns jobs per second."""
    with Processes(DATA) as processes:
        url = Servers(processes, broker, BROKER_FLAGS).hqueue("drain")
        runs, _ = ClientPair(ONE_TASK, url, processes, backlog=jobs).wait_for(range(jobs))
    return jobs * 1e6 / (max(run.finished for run in runs) - min(run.started for run in runs))
