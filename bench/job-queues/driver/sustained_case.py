"""One measurement of `sustained`. bench/README.md describes the method."""

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from backlog_cases import BROKER_FLAGS
from paths import DATA
from processes import Failure, Processes
from programs import (
    BULK_BATCH,
    BULK_CALLERS,
    CONCURRENCY,
    Load,
    Producer,
    report_of,
    start_client,
)
from servers import Servers
from systems import HQUEUE, System, node

SYSTEM = System("sustained", "HQueue", node("with-hqueue.ts"), HQUEUE)
# A job counts when its whole load is acknowledged, so a load should take about a second or less.
LOADS = {"bulk": Load(16_000, BULK_CALLERS, batch=BULK_BATCH), "single": Load(320, CONCURRENCY)}
# The time after the window, as a share of it. The first idempotency keys expire then.
OVERTIME = 0.1


@dataclass
class Tally:
    """What one producer has enqueued."""

    accepted: int = 0
    in_window: int = 0
    later_per_second: float = 0
    cpu_seconds: float = 0
    failure: str | None = None


@dataclass(frozen=True)
class Outcome:
    tallies: dict[str, Tally]
    stored: int
    run: int
    broker_cpu_seconds: float
    worker_cpu_seconds: float
    peak_mib: float

    @property
    def accepted(self) -> int:
        return sum(tally.accepted for tally in self.tallies.values())


def keep_enqueuing(producer: Producer, load: Load, window_seconds: int) -> Tally:
    """Stops at the first failure."""
    tally = Tally()
    began = time.monotonic()
    elapsed = 0.0
    last_in_window = 0.0
    try:
        while elapsed < window_seconds * (1 + OVERTIME):
            producer.enqueue(load)
            elapsed = time.monotonic() - began
            tally.accepted += load.jobs
            tally.cpu_seconds = producer.process.cpu_seconds()
            if elapsed <= window_seconds:
                tally.in_window = tally.accepted
                last_in_window = elapsed
            else:
                tally.later_per_second = (tally.accepted - tally.in_window) / (elapsed - last_in_window)
    except Failure as failure:
        print(failure, file=sys.stderr)
        tally.failure = f"after {elapsed:.0f} s"
    return tally


def stored_jobs(url: str, processes: Processes) -> int:
    status = processes.start("status", [os.environ["HQUEUE_BIN"], "status", "jobs", "--connect", url, "--format", "json"])
    if status.popen.wait() != 0:
        raise status.failure("failed")
    queue = json.loads(status.log.read_text())
    return int(queue.get("delayed_messages", 0) + sum(partition["messages"] for partition in queue["partitions"]))


def sustain(delay_ms: int, window_seconds: int) -> Outcome:
    system = replace(SYSTEM, program=SYSTEM.program.with_variable("JOBS_DELAY_MS", delay_ms))
    # After an interrupt, the threads end only once the producers are stopped.
    with ThreadPoolExecutor(len(LOADS)) as threads, Processes(DATA) as processes:
        url = Servers(processes, broker_flags=BROKER_FLAGS).hqueue(system.name)
        [broker] = processes.started
        worker = start_client(system, url, processes, is_producer=False)
        producers = {name: Producer(replace(system, name=name), url, processes) for name in LOADS}
        futures = {name: threads.submit(keep_enqueuing, producers[name], load, window_seconds) for name, load in LOADS.items()}
        tallies = {name: future.result() for name, future in futures.items()}
        broker_cpu_seconds = broker.cpu_seconds()
        worker_cpu_seconds = worker.cpu_seconds()
        worker.stop()
        with report_of(system, processes).open("rb") as report:
            run = sum(1 for _ in report)
        return Outcome(tallies, stored_jobs(url, processes), run, broker_cpu_seconds, worker_cpu_seconds, broker.peak_memory_mib())
