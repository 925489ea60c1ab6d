"""Enqueues one backlog of unique jobs for `unique`. bench/README.md describes the method."""

import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import hqueue_sdk
from cases import Figures
from client_pair import ClientPair
from history_bed import QUEUE, Broker, wait_for_zero
from hqueue_sdk.tasks import Tasks
from processes import Failure, Processes
from servers import Servers
from systems import HQUEUE, SYNCED_REDIS, System, node

# The worker then finishes hardly any of the different jobs, so they form a backlog.
WORK_MS = 100
# The driver is already waiting when a job of this length ends.
OTHER_WORK_MS = 20
# Enough for the compiler of Node.js to have optimised the producer.
WARM_UP_JOBS = 10_000
# The other task gets about a hundred jobs in this time.
OBSERVED_SECONDS = 3


class Probe(NamedTuple):
    """A job of the other task. The times are microseconds of the monotonic clock."""

    called: int
    returned: int


def enqueue_rate(pair: ClientPair, jobs: int) -> float:
    pair.fill(WARM_UP_JOBS, WORK_MS)
    began = time.monotonic()
    pair.fill(jobs, WORK_MS)
    return jobs / (time.monotonic() - began)


def measure_bullmq(processes: Processes, case: str, jobs: int) -> Figures:
    system = System("bullmq", "BullMQ", node("unique-bullmq.ts").with_variable("JOBS_CASE", case), SYNCED_REDIS)
    pair = ClientPair(system, Servers(processes).synced_redis(system.name), processes)
    return {"per_second": enqueue_rate(pair, jobs)}


def measure_hqueue(processes: Processes, case: str, jobs: int, store: str) -> Figures:
    broker = Broker(processes, store)
    system = System("unique", "HQueue", node("unique-hqueue.ts").with_variable("JOBS_CASE", case), HQUEUE)
    pair = ClientPair(system, broker.url, processes)
    done = threading.Event()
    with hqueue_sdk.connect(broker.url) as client, ThreadPoolExecutor(1) as pool:
        tasks = Tasks(QUEUE, client=client)
        other = tasks.task(name="other", enqueue_only=True)(other_signature)

        def probe(number: int) -> Probe:
            called = time.monotonic_ns() // 1000
            status = tasks.wait(other.enqueue(number, OTHER_WORK_MS).job_id)
            if status.state != "succeeded":
                raise Failure(f"a job of the other task has {status}")
            return Probe(called, time.monotonic_ns() // 1000)

        def probe_until_done() -> list[Probe]:
            probes: list[Probe] = []
            while not done.is_set():
                probes.append(probe(len(probes)))
            return probes

        # The worker is ready once this has run.
        probe(-1)
        probing = pool.submit(probe_until_done)
        try:
            per_second = enqueue_rate(pair, jobs)
            if case == "equal":
                wait_for_zero("equal jobs", lambda: tasks.counts("job").queued)
            time.sleep(OBSERVED_SECONDS)
        finally:
            done.set()
        probes = probing.result()
    pairs = list(zip(probes, pair.wait_for(range(len(probes)))[0], strict=True))
    return {
        "per_second": per_second,
        "slowest_start_ms": max(run.started - probe.called for probe, run in pairs) / 1000,
        "wait_ms": statistics.median(probe.returned - run.finished for probe, run in pairs) / 1000,
        "memory_mib": broker.process.peak_memory_mib(),
    }


def other_signature(number: int, work_ms: int) -> None:
    """The worker has the code of this task."""
