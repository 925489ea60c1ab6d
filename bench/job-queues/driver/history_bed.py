"""The broker, the producer and the worker of one case of `history`. `changes` uses the broker too."""

import contextlib
import os
import signal
import time
from collections.abc import Callable

import hqueue_sdk
from backlog_cases import BROKER_FLAGS
from client_pair import FILL_JOBS
from processes import Failure, Processes
from programs import (
    BULK_BATCH,
    BULK_CALLERS,
    PATIENCE_SECONDS,
    Load,
    Producer,
    report_of,
    start_client,
)
from servers import READY, Servers, postgres_program, wait_for_line
from systems import HQUEUE, System, node

QUEUE = "jobs"
SUBSCRIBER = "tasks"
# Only the pace of the run depends on this.
POLL_SECONDS = 0.05
HISTORY_TABLES_BYTES = "SELECT coalesce(sum(pg_total_relation_size(oid)), 0) FROM pg_class WHERE relkind = 'r' AND relname LIKE '%history%'"


class Broker:
    """A broker on a store of its own, which is `log` or `postgres`."""

    def __init__(self, processes: Processes, store: str) -> None:
        self.processes = processes
        servers = Servers(processes, broker_flags=BROKER_FLAGS)
        self._database = servers.postgres(QUEUE) if store == "postgres" else None
        self.url = servers.broker(store, ["broker", "--postgres", self._database] if self._database else ["standalone"])
        self.process = processes.started[-1]

    def command(self, *arguments: str) -> str:
        return self.processes.run("command", [os.environ["HQUEUE_BIN"], *arguments, "--connect", self.url])

    def restart(self) -> None:
        """Stops the broker gracefully, and returns when the next one serves the queue."""
        self.process.send(signal.SIGTERM)
        self.process.popen.wait()
        self.process = self.process.start_again()
        wait_for_line(self.process, READY)
        self.wait_until_drained()

    def wait_until_drained(self) -> None:
        with hqueue_sdk.connect(self.url) as client:
            wait_for_zero("unfinished messages", lambda: client.queue(QUEUE).lag(SUBSCRIBER).messages)

    def history_bytes(self) -> int:
        """The size of the history's files, or of its tables with their indexes and their dead rows."""
        if self._database:
            return int(self.processes.run("psql", [postgres_program("psql"), "-XAtc", HISTORY_TABLES_BYTES, self._database]))
        total = 0
        for file in self.processes.directory.glob(f"*-data/queues/{QUEUE}/history/*"):
            # A file can expire at any moment.
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_size
        return total


class Application:
    """A producer and a worker. The worker reports the ids of a random share of its jobs, apart from those of the task `other`."""

    def __init__(self, broker: Broker, sampled_share: float = 0, **variables: int) -> None:
        program = node("with-history.ts")
        for name, value in {"JOBS_SAMPLED": sampled_share, **variables}.items():
            program = program.with_variable(name, str(value))
        system = System("history", "history", program, HQUEUE)
        self.producer = Producer(system, broker.url, broker.processes)
        self.sampled: list[str] = []
        self._worker = start_client(system, broker.url, broker.processes, is_producer=False)
        self._broker = broker
        self._report = report_of(system, broker.processes)
        self._offset = 0
        self._runs = 0

    def fill(self, jobs: int, task: str = "job") -> None:
        for done in range(0, jobs, FILL_JOBS):
            self.producer.enqueue(Load(min(FILL_JOBS, jobs - done), BULK_CALLERS, batch=BULK_BATCH), task=task)

    def finish(self) -> None:
        """Waits until every job has run, and the broker knows it."""
        wait_for_zero("jobs that have not run", self.jobs_left)
        self._broker.wait_until_drained()

    def jobs_left(self) -> int:
        if self._worker.has_ended():
            raise self._worker.failure("has ended")
        with self._report.open() as report:
            report.seek(self._offset)
            lines = [line for line in report if line.endswith("\n")]
        for line in lines:
            runs, *ids = line.split()
            self._offset += len(line)
            self._runs = int(runs)
            self.sampled.extend(ids)
        return max(0, self.producer.next_number - self._runs)


def wait_for_zero(what: str, count: Callable[[], int]) -> None:
    """Waits for as long as the count keeps changing."""
    previous = 0
    changed_at = time.monotonic()
    while left := count():
        if left != previous:
            previous = left
            changed_at = time.monotonic()
        elif time.monotonic() - changed_at > PATIENCE_SECONDS:
            raise Failure(f"there are still {left} {what}")
        time.sleep(POLL_SECONDS)
