"""The cases of `backlogs` in which quiet jobs follow a backlog, each on its own server. bench/README.md describes the method."""

import math
import time
from dataclasses import dataclass
from pathlib import Path

from client_pair import ClientPair, Run
from contender import WAKE_UP
from paths import DATA
from processes import Failure, Process, Processes
from programs import CONCURRENCY, Load
from servers import Servers
from systems import DEFAULT_REDIS, HQUEUE, HQUEUE_ON_POSTGRES, Store, System, node

BROKER_FLAGS = ("--memory-limit", "256MiB")
WORK_MS = 20
# The quiet jobs then need a twentieth of the slots.
QUIET_INTERVAL_US = 25_000
# The time of a hundred jobs in a row. A quiet job that has not run by then is waiting behind the backlog.
GRACE_SECONDS = 2
STORES = {"log": HQUEUE, "postgres": HQUEUE_ON_POSTGRES}
MIXED_TASKS = node("with-mixed-tasks.ts")
FAIRNESS_COLUMNS = ("Slots busy", "Quiet median", "Quiet p99", "Not started", "Peak memory")


def with_tasks(name: str, title: str, customers: int) -> System:
    return System(name, title, node("with-busy-tasks.ts").with_variable("JOBS_CUSTOMERS", customers), HQUEUE)


ONE_TASK = with_tasks("task", "One task", 0)
SYSTEMS = [
    ONE_TASK,
    with_tasks("customer", "One customer", 1),
    with_tasks("customers", "1,000 customers", 1000),
    System("newsletter", "One task with unique keys", MIXED_TASKS, HQUEUE),
    System("bullmq", "BullMQ", node("with-bullmq.ts"), DEFAULT_REDIS),
]


@dataclass(frozen=True)
class Setting:
    store: Store
    jobs: int
    settle_seconds: float
    seconds: int
    """The length of the measurement."""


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

    def cells(self) -> list[str]:
        return [
            f"{self.busy_share:.1%}",
            wait_cell(self.percentile(50)),
            wait_cell(self.percentile(99)),
            f"{self.waits_ms.count(None)} of {len(self.waits_ms)}",
            f"{self.peak_mib:,.0f} MiB",
        ]


def wait_cell(wait_ms: float | None) -> str:
    return "not started" if wait_ms is None else f"{wait_ms:,.0f} ms"


def slots_held(runs: list[Run], begin_us: float, end_us: float) -> float:
    """Returns how many of these jobs were running, on average over the period."""
    return sum(max(0, min(run.finished, end_us) - max(run.started, begin_us)) for run in runs) / (end_us - begin_us)


def start_server(processes: Processes, store: Store, broker: Path | None = None) -> tuple[str, list[Process]]:
    """Returns the URL, and the server followed by its database if it has one."""
    servers = Servers(processes, broker, BROKER_FLAGS)
    url = store.url(servers, "backlog")
    return url, servers.behind[url]


def fairness(system: System, setting: Setting) -> Fairness:
    quiet_jobs = setting.seconds * 1_000_000 // QUIET_INTERVAL_US
    with Processes(DATA) as processes:
        url, [server, *_] = start_server(processes, setting.store if system.store.is_hqueue else system.store)
        clients = ClientPair(system, url, processes)
        clients.run(WAKE_UP)
        fill_began = time.monotonic()
        clients.fill(setting.jobs, WORK_MS)
        fill_seconds = time.monotonic() - fill_began
        time.sleep(setting.settle_seconds)
        # With a caller for each job, a slow enqueue does not put off the later ones.
        numbers, reply = clients.producer.enqueue(Load(quiet_jobs, quiet_jobs, QUIET_INTERVAL_US, WORK_MS))
        time.sleep(GRACE_SECONDS)
        runs = clients.new_runs()
        peak_mib = server.peak_memory_mib()

    if len({run.number for run in runs if run.number not in numbers}) >= setting.jobs:
        raise Failure("the backlog ran out before the measurement ended")
    called = dict(zip(numbers, reply["called_us"], strict=True))
    begin = min(called.values())
    end = max(called.values())
    first_start = {run.number: run.started for run in reversed(runs)}
    waits_ms = [(first_start[number] - called[number]) / 1000 if number in first_start else None for number in numbers]
    return Fairness(fill_seconds, slots_held(runs, begin, end) / CONCURRENCY, peak_mib, waits_ms)
