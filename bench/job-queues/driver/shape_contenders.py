"""Measures delayed jobs and slow jobs for `shapes`. bench/README.md describes the method."""

import json
import os
import subprocess
import time
from dataclasses import dataclass

from cases import Case, Figures
from client_pair import Times
from contender import Contender
from processes import Failure
from programs import CONCURRENCY
from redis import Redis
from servers import wait_for_line

# The first and the last job of each slot are not measured, and a slow system runs several more while it enqueues.
MIN_JOBS_PER_SLOT = 8
# Enough for the compiler of Node.js to have optimised the worker.
WARM_UP_JOBS = 4000


@dataclass(frozen=True)
class Fleet:
    workers: int = 1
    slots_each: int = CONCURRENCY
    tasks: int = 1

    @property
    def slots(self) -> int:
        return self.workers * self.slots_each

    def figures(self, times: Times) -> Figures:
        """Leaves out the start and the end of the backlog, when some slots may have no job to take."""
        began = max(times.last_acknowledged, min(times.finished))
        ended = sorted(times.started)[-self.slots]
        if ended <= began:
            raise Failure("the jobs were not enqueued fast enough to form a backlog")
        runs = zip(times.started, times.finished, strict=True)
        # A job counts with the part of its run that lies in the period.
        parts = [(max(0, min(finished, ended) - max(started, began)), finished - started) for started, finished in runs]
        return {
            "busy_percent": 100 * sum(part for part, _ in parts) / (self.slots * (ended - began)),
            "per_second": 1e6 * sum(part / whole for part, whole in parts) / (ended - began),
        }


@dataclass(frozen=True)
class Shape(Case):
    title: str = ""
    fleet: Fleet = Fleet()
    min_jobs_per_slot: int = MIN_JOBS_PER_SLOT
    warm_up_jobs: int = WARM_UP_JOBS
    contender: type[Contender] = Contender


class DelayedJobs(Contender):
    """These jobs never run, so the server is asked how many it holds."""

    _enqueued = 0

    def _run(self, case: Case, jobs: int) -> Figures:
        _, reply = self.clients.producer.enqueue(case.load(jobs))
        self._enqueued += jobs
        stored = self._count_stored()
        if stored != self._enqueued:
            raise Failure(f"the server holds {stored} of {self._enqueued} delayed jobs")
        self._jobs_per_second[case] = jobs * 1e6 / (reply["acknowledged_us"] - min(reply["called_us"]))
        return {"per_second": self._jobs_per_second[case], "jobs": jobs}

    def _count_stored(self) -> int:
        url = self.clients.url
        if url.startswith("redis:"):
            with Redis.from_url(url) as redis:
                return int(redis.zcard("bull:jobs:delayed"))
        command = [os.environ["HQUEUE_BIN"], "status", "jobs", "--connect", url, "--format", "json"]
        status = subprocess.run(command, env={}, capture_output=True, text=True, check=False)
        if status.returncode != 0:
            raise Failure(f"hqueue status failed: {status.stderr}")
        return int(json.loads(status.stdout).get("delayed_messages", 0))


class SlowJobs(Contender):
    """Runs a backlog of the same size in every system. The CPU time counts from when the backlog is stored."""

    def warm_up(self, case: Case) -> None:
        assert isinstance(case, Shape)
        if case.fleet.workers > 1:
            wait_for_line(self.clients.worker, "all workers are ready")
        self.clients.wait_for(self.clients.fill(case.warm_up_jobs, case.work_ms))

    def measure(self, case: Case) -> Figures:
        # There is no wake-up, because its empty jobs would change the broker's estimate of how long a job takes.
        assert isinstance(case, Shape)
        jobs_per_slot = max(case.min_jobs_per_slot, round(case.seconds * self._scale * 1000 / case.work_ms))
        numbers = self.clients.fill(case.fleet.slots * jobs_per_slot, case.work_ms)
        before = self._cpu_seconds()
        stored_us = time.monotonic_ns() // 1000
        runs, repeated = self.clients.wait_for(numbers)
        after = self._cpu_seconds()
        figures = case.figures(Times([], [run.started for run in runs], [run.finished for run in runs], stored_us, repeated))
        # A job that was already running has been delivered but not acknowledged, so it counts as half.
        counted = sum((run.started > stored_us) + (run.finished > stored_us) for run in runs) / 2
        cpu = {f"{part}_cpu_us": (after[part] - before[part]) * 1e6 / counted for part in after}
        return {**figures, **cpu, "jobs": len(numbers), "repeated": repeated}
