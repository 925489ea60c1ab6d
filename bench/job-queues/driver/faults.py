"""The faults of `repeats`. Each class starts the servers that its fault needs."""

import json
import os
import shutil
import signal
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

from crew import Crew
from paths import SOURCE
from processes import Failure, Process, Processes
from servers import (
    READY,
    Servers,
    free_port,
    postgres_program,
    start_postgres,
    wait_for_line,
)
from systems import Store

# BullMQ needs up to 90 s to notice a stalled job, which is the slowest recovery.
RECOVERY_SECONDS = 120
# Every running job ends while its server is down.
DOWN_SECONDS = 1


def eventually(condition: Callable[[], bool], poll_seconds: float = 0.5) -> bool:
    deadline = time.monotonic() + RECOVERY_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(poll_seconds)
    return True


def start_again(server: Process) -> Process:
    started = server.start_again()
    wait_for_line(started, READY)
    return started


def port_of(url: str) -> int:
    port = urlsplit(url).port
    assert port is not None
    return port


class Fault(ABC):
    def __init__(self, processes: Processes, store: Store) -> None:
        self._processes = processes
        self._store = store
        self._servers = Servers(processes)
        self.url = self._start()

    def _start(self) -> str:
        """Starts the servers, and returns the URL for clients."""
        return self._store.url(self._servers, "jobs")

    def prepare(self) -> None:
        """Restores any redundancy that the next fault needs."""

    @abstractmethod
    def cause(self, crew: Crew) -> None:
        """Returns once the system can recover by itself."""

    def hqueue(self, *arguments: str) -> str:
        return self._processes.run("command", [os.environ["HQUEUE_BIN"], *arguments, "--connect", self.url])

    def status(self) -> dict[str, Any]:
        # The JSON follows any warning about a broker that is down.
        lines = self.hqueue("status", "jobs", "--format", "json").splitlines()
        return dict(json.loads(lines[-1]))


class StoreKilled(Fault):
    """Kills and restarts the process that stores the jobs: a standalone broker, Redis or PostgreSQL."""

    stop_signal = signal.SIGKILL

    def cause(self, crew: Crew) -> None:
        servers = self._servers.behind[self.url]
        store = servers.pop()
        store.send(self.stop_signal)
        store.popen.wait()
        time.sleep(DOWN_SECONDS)
        servers.append(start_again(store))


class StoreRestarted(StoreKilled):
    # This is a clean shutdown of Redis, and the fast shutdown of PostgreSQL that `pg_ctl restart` uses.
    stop_signal = signal.SIGINT


class WorkerKilled(Fault):
    def cause(self, crew: Crew) -> None:
        crew.kill_oldest()
        crew.add()


class DataLost(Fault):
    def _start(self) -> str:
        port = free_port()
        address = f"127.0.0.1:{port}"
        if self._store.is_hqueue:
            # Workers connect to the address that a broker advertises, which a standalone broker cannot change.
            target = self._servers.broker("jobs", ["broker", "--postgres", self._servers.postgres("jobs"), "--advertise", address])
        else:
            target = super()._start()
        self._proxy = self._processes.start("proxy", [sys.executable, SOURCE / "driver/lossy_proxy.py", str(port), str(port_of(target))])
        wait_for_line(self._proxy, READY)
        return f"{urlsplit(target).scheme}://{address}"

    def cause(self, crew: Crew) -> None:
        self._proxy.send(signal.SIGUSR1)


class OneBrokerKilled(Fault):
    """Kills two brokers in turn. Each stays down until the other has finished its jobs."""

    def _start(self) -> str:
        database = self._servers.postgres("jobs")
        urls = [self._servers.broker(name, ["broker", "--postgres", database]) for name in ("first", "second")]
        self._brokers = [self._servers.behind[url][0] for url in urls]
        self._killed: Process | None = None
        return "hqueue://" + ",".join(urlsplit(url).netloc for url in urls)

    def prepare(self) -> None:
        if self._killed is not None:
            self._brokers.append(start_again(self._killed))
        if not eventually(self._both_own_partitions):
            raise Failure("one broker has got no partition")

    def cause(self, crew: Crew) -> None:
        self._killed = self._brokers.pop(0)
        self._killed.stop()

    def _both_own_partitions(self) -> bool:
        owners = {partition.get("owner") for partition in self.status()["partitions"]}
        return all(owners) and len(owners) == len(self._brokers)


class StandbyPromoted(Fault):
    """Crashes the primary and promotes its synchronous standby. The next standby gets the former primary's port."""

    def _start(self) -> str:
        database = self._servers.postgres("jobs")
        self._primary = self._servers.behind[database][0]
        # The primary's port comes first.
        self._ports = [port_of(database), free_port()]
        hosts = ",".join(f"127.0.0.1:{port}" for port in self._ports)
        return self._servers.broker("jobs", ["broker", "--postgres", f"postgres://bench@{hosts}/jobs"])

    def prepare(self) -> None:
        port = self._ports[1]
        backup = [*self._client("pg_basebackup"), "--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
        self._standby = start_postgres(self._processes, f"postgres-{port}", port, backup)
        # The copy lacks this setting, so it commits alone after its promotion.
        self._query("ALTER SYSTEM SET synchronous_standby_names = '*'")
        self._query("SELECT pg_reload_conf()")
        if not eventually(lambda: self._query("SELECT sync_state FROM pg_stat_replication") == "sync"):
            raise self._standby.failure("has not become synchronous")

    def cause(self, crew: Crew) -> None:
        former = self._primary
        former.stop()
        time.sleep(DOWN_SECONDS)
        self._primary = self._standby
        self._ports.reverse()
        self._query("SELECT pg_promote()")
        shutil.rmtree(self._processes.directory / former.name)

    def _client(self, program: str) -> list[str]:
        return [postgres_program(program), "-h", "127.0.0.1", "-p", str(self._ports[0]), "-U", "bench"]

    def _query(self, sql: str) -> str:
        return self._processes.run("psql", [*self._client("psql"), "--no-psqlrc", "-At", "-c", sql, "jobs"]).strip()
