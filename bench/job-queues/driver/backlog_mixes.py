"""The cases `newcomer`, `crowd` and `videos` of `backlogs`. bench/README.md describes the method."""

import math
import time
from dataclasses import dataclass

from backlog_cases import (
    GRACE_SECONDS,
    MIXED_TASKS,
    WORK_MS,
    Setting,
    slots_held,
    start_server,
    wait_cell,
)
from client_pair import ClientPair, Run
from paths import DATA
from processes import Failure, Processes
from programs import CONCURRENCY, Load
from systems import HQUEUE, System

# Both are far more customers than slots. In the crowd, the newcomer's backlog is of a similar size to everybody else's.
CUSTOMERS = 100
JOBS_PER_CUSTOMER_IN_CROWD = 24
NEWCOMER_JOBS = 8
# With equal numbers of starts, the videos would hold all slots but one.
VIDEO_MS = 6000
THUMBNAIL_MS = 250

NEWCOMER_COLUMNS = ("Slots busy", "Customers served", "Newcomer's first job", "Newcomer's last job", "Not started", "Peak memory")
SHARES_COLUMNS = ("Slots busy", "Slots of videos", "Slots of thumbnails", "Peak memory")


@dataclass(frozen=True)
class Wait:
    ms: float
    jobs_ahead: int


@dataclass(frozen=True)
class Newcomer:
    busy_share: float
    customers: int
    customers_served: int
    peak_mib: float
    waits: list[Wait]
    """Of the newcomer's jobs that have started, in the order of their starts."""

    def cells(self) -> list[str]:
        waits = [f"{wait_cell(wait.ms)}, after {wait.jobs_ahead:,} jobs" for wait in self.waits]
        not_started = NEWCOMER_JOBS - len(waits)
        waits.extend([wait_cell(None)] * not_started)
        return [
            f"{self.busy_share:.1%}",
            f"{self.customers_served:,} of {self.customers:,}",
            waits[0],
            waits[-1],
            f"{not_started} of {NEWCOMER_JOBS}",
            f"{self.peak_mib:,.0f} MiB",
        ]


@dataclass(frozen=True)
class Shares:
    video_slots: float
    thumbnail_slots: float
    peak_mib: float

    def cells(self) -> list[str]:
        busy_share = (self.video_slots + self.thumbnail_slots) / CONCURRENCY
        return [f"{busy_share:.1%}", f"{self.video_slots:.1f}", f"{self.thumbnail_slots:.1f}", f"{self.peak_mib:,.0f} MiB"]


def runs_of_backlog(runs: list[Run], backlog: range) -> list[Run]:
    own = [run for run in runs if run.number in backlog]
    if len({run.number for run in own}) == len(backlog):
        raise Failure("the backlog ran out before the measurement ended")
    return own


def newcomer(setting: Setting) -> Newcomer:
    return newcomer_behind(setting, math.ceil(setting.jobs / CUSTOMERS))


def newcomer_in_crowd(setting: Setting) -> Newcomer:
    return newcomer_behind(setting, JOBS_PER_CUSTOMER_IN_CROWD)


def newcomer_behind(setting: Setting, jobs_per_customer: int) -> Newcomer:
    program = MIXED_TASKS.with_variable("JOBS_PARALLEL_KEYS", 1).with_variable("JOBS_PER_CUSTOMER", jobs_per_customer)
    system = System("newcomer", "newcomer", program, HQUEUE)
    with Processes(DATA) as processes:
        url, [broker, *_] = start_server(processes, setting.store)
        clients = ClientPair(system, url, processes)
        backlog = clients.fill(setting.jobs, WORK_MS, task="consecutive-customers")
        runs = clients.wait_for_any()
        time.sleep(setting.settle_seconds)
        numbers, reply = clients.producer.enqueue(Load(NEWCOMER_JOBS, 1, work_ms=WORK_MS, batch=NEWCOMER_JOBS), task="newcomer")
        time.sleep(setting.seconds + GRACE_SECONDS)
        runs.extend(clients.new_runs())
        peak_mib = broker.peak_memory_mib()

    [begin] = reply["called_us"]
    end = begin + setting.seconds * 1e6
    others = [run for run in runs_of_backlog(runs, backlog) if run.started >= begin]
    first_starts = {run.number: run.started for run in reversed(runs) if run.number in numbers}
    return Newcomer(
        busy_share=slots_held(runs, begin, end) / CONCURRENCY,
        customers=math.ceil(setting.jobs / jobs_per_customer),
        customers_served=len({run.number // jobs_per_customer for run in others if run.started < end}),
        peak_mib=peak_mib,
        waits=[Wait((start - begin) / 1000, sum(run.started < start for run in others)) for start in sorted(first_starts.values())],
    )


def shares(setting: Setting) -> Shares:
    video_seconds = VIDEO_MS / 1000
    with Processes(DATA) as processes:
        url, [broker, *_] = start_server(processes, setting.store)
        clients = ClientPair(System("videos", "videos", MIXED_TASKS, HQUEUE), url, processes)
        videos = clients.fill(setting.jobs // 2, VIDEO_MS, task="video")
        runs = clients.wait_for_any()
        thumbnails = clients.fill(setting.jobs - len(videos), THUMBNAIL_MS, task="thumbnail")
        # The videos that took every slot have to end before the broker can share the slots.
        time.sleep(video_seconds + setting.settle_seconds)
        begin = time.monotonic() * 1e6
        # A job is reported only when it ends.
        time.sleep(setting.seconds + video_seconds + GRACE_SECONDS)
        runs.extend(clients.new_runs())
        peak_mib = broker.peak_memory_mib()

    end = begin + setting.seconds * 1e6
    return Shares(
        video_slots=slots_held(runs_of_backlog(runs, videos), begin, end),
        thumbnail_slots=slots_held(runs_of_backlog(runs, thumbnails), begin, end),
        peak_mib=peak_mib,
    )
