"""The case `drain` of `backlogs`: how fast a stored backlog of empty jobs runs. bench/README.md describes the method."""

import json
import signal
import statistics
import sys
from collections import defaultdict
from contextlib import closing
from dataclasses import asdict, astuple, dataclass
from http.client import HTTPConnection
from pathlib import Path

import wording
from backlog_cases import MIXED_TASKS, STORES, start_server
from client_pair import ClientPair
from cpu_time import ProcessTree
from paths import DATA
from processes import Process, Processes
from programs import PATIENCE_SECONDS
from servers import READY, wait_for_line
from systems import HQUEUE, System
from tables import table

COLUMNS = [
    "Store",
    "Build",
    "Empty jobs per second",
    "Broker CPU per job",
    "Database CPU per job",
    "Re-reads per job",
    "Store reads",
    "Read from the store",
    "Peak memory",
    "Relative rate",
]


@dataclass(frozen=True)
class Shape:
    title: str
    kind: str
    """What with-mixed-tasks.ts calls these jobs."""
    has_parallel_keys: bool = False


SHAPES = {
    "keyless": Shape("No keys", "thumbnail"),
    "unique": Shape("Unique keys", "newsletter"),
    "ordered": Shape("1,000 ordered customers, two tasks", "random-customers-and-tasks"),
    "parallel": Shape("1,000 parallel customers", "random-customers", has_parallel_keys=True),
}


@dataclass(frozen=True)
class Drain:
    per_second: float
    broker_us_per_job: float
    database_us_per_job: float
    rereads_per_job: float
    store_reads: float
    store_read_mib: float
    peak_mib: float

    def cells(self) -> list[str]:
        return [
            wording.rounded(self.per_second),
            f"{wording.rounded(self.broker_us_per_job)} µs",
            f"{wording.rounded(self.database_us_per_job)} µs" if self.database_us_per_job else "",
            wording.rounded(self.rereads_per_job),
            wording.rounded(self.store_reads),
            f"{wording.rounded(self.store_read_mib)} MiB",
            f"{self.peak_mib:,.0f} MiB",
        ]


def medians(rounds: list[Drain]) -> Drain:
    return Drain(*map(statistics.median, zip(*map(astuple, rounds), strict=True)))


def read_counters(broker: Process, database: list[Process]) -> dict[str, float]:
    """Returns the CPU times, and the broker's metrics summed over their labels."""
    counters: dict[str, float] = defaultdict(float)
    counters["broker_seconds"] = broker.cpu_seconds()
    counters["database_seconds"] = sum(ProcessTree().seconds(process.popen.pid) for process in database)
    address = wait_for_line(broker, r"metrics on http://(\S+)/metrics")[1]
    with closing(HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
    for line in lines:
        if line.startswith("hqueue_"):
            series, value = line.rsplit(" ", 1)
            counters[series.partition("{")[0]] += float(value)
    return dict(counters)


def drain(program: Path | None, store: str, shape: Shape, jobs: int) -> Drain:
    system = System("drain", "drain", MIXED_TASKS.with_variable("JOBS_PARALLEL_KEYS", int(shape.has_parallel_keys)), HQUEUE)
    with Processes(DATA) as processes:
        url, [broker, *database] = start_server(processes, STORES[store], program)
        clients = ClientPair(system, url, processes, starts_worker=False)
        numbers = clients.fill(jobs, work_ms=0, task=shape.kind)
        clients.producer.process.stop()
        if database:
            # A new broker has nothing cached, so it reads every job from the database.
            broker.send(signal.SIGTERM)
            broker.popen.wait()
            broker = broker.start_again()
            wait_for_line(broker, READY)
        before = read_counters(broker, database)
        clients.start_worker()
        runs, _ = clients.wait_for(numbers)
        used = {name: value - before.get(name, 0) for name, value in read_counters(broker, database).items()}
        peak_mib = broker.peak_memory_mib()

    elapsed_us = max(run.finished for run in runs) - min(run.started for run in runs)
    return Drain(
        per_second=jobs * 1e6 / elapsed_us,
        broker_us_per_job=used["broker_seconds"] * 1e6 / jobs,
        database_us_per_job=used["database_seconds"] * 1e6 / jobs,
        rereads_per_job=used["hqueue_reread_messages_total"] / jobs,
        store_reads=used["hqueue_disk_reads_total"],
        store_read_mib=used["hqueue_disk_read_bytes_total"] / 2**20,
        peak_mib=peak_mib,
    )


def drain_rows(store: str, shape: str, jobs: int, rounds: int, other: Path | None) -> list[list[str]]:
    programs: dict[str, Path | None] = {"this": None}
    if other:
        programs["other"] = other.resolve()
    drains: dict[str, list[Drain]] = {build: [] for build in programs}
    order = list(programs)
    for _ in range(rounds):
        for build in order:
            measured = drain(programs[build], store, SHAPES[shape], jobs)
            drains[build].append(measured)
            labels = {"case": "drain", "store": store, "shape": shape, "jobs": jobs, "broker": build}
            print(json.dumps({**labels, **asdict(measured)}), file=sys.stderr)
        # The order alternates, so that a drift in the machine's speed favours no build.
        order.reverse()
    ratios = {}
    if other:
        ratios["this"] = wording.ratio([ours.per_second / theirs.per_second for ours, theirs in zip(*drains.values(), strict=True)])
    return [[SHAPES[shape].title, store, build, *medians(drains[build]).cells(), ratios.get(build, "")] for build in programs]


def drain_table(store: str, shapes: list[str], jobs: int, rounds: int, other: Path | None) -> str:
    return table(COLUMNS, [row for shape in shapes for row in drain_rows(store, shape, jobs, rounds, other)])
