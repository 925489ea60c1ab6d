"""The systems that are compared. A new one needs a program and a row in SYSTEMS."""

import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from paths import INSTALLED, SOURCE
from servers import Servers


@dataclass(frozen=True)
class Program:
    language: str
    command: tuple[str, ...]
    needs: tuple[str, ...] = ()
    """Arguments of the script `install`."""
    worker_command: tuple[str, ...] = ()
    """Set if the worker is another program than the producer."""

    def with_variable(self, name: str, value: int | str) -> "Program":
        prefix = ("env", f"{name}={value}")
        return replace(self, command=prefix + self.command, worker_command=self.worker_command and prefix + self.worker_command)


@dataclass(frozen=True)
class Store:
    url: Callable[[Servers, str], str]
    needs: tuple[str, ...] = ()
    is_hqueue: bool = False
    is_on_postgres: bool = False


@dataclass(frozen=True)
class System:
    name: str
    title: str
    program: Program
    store: Store
    has_history: bool = True

    def without_history(self) -> "System":
        return replace(self, name=f"{self.name}-no-history", title=f"{self.title}, no history", has_history=False)

    def is_compared_with(self, other: "System") -> bool:
        """HQueue on its local log is compared with the peers on Redis, and HQueue on PostgreSQL with those on PostgreSQL.

        The Python SDK is compared with all of them, and another SDK with those in its language.
        """
        if not (self.has_history and other.has_history):
            return other == self.without_history()
        if self.program.language not in ("python", other.program.language):
            return False
        return self.store.is_hqueue and not other.store.is_hqueue and self.store.is_on_postgres == other.store.is_on_postgres


def with_other_builds(system: System, builds: list[Path]) -> list[System]:
    if not system.store.is_hqueue:
        return [system]
    start = Servers.hqueue_on_postgres if system.store.is_on_postgres else Servers.hqueue
    systems = [system]
    for number, build in enumerate(builds, start=1):
        store = replace(system.store, url=partial(start, build=build.resolve()))
        systems.append(replace(system, name=f"{system.name}-other-{number}", title=f"{system.title}, {build}", store=store))
    return systems


def python(file: str) -> Program:
    return Program("python", (sys.executable, str(SOURCE / "python" / file)))


def node(file: str) -> Program:
    return Program("typescript", ("node", str(INSTALLED / "node" / file)), needs=("node",))


def go(package: str) -> Program:
    return Program("go", (str(INSTALLED / "go" / package),), needs=("go",))


HQUEUE = Store(Servers.hqueue, is_hqueue=True)
HQUEUE_ON_POSTGRES = Store(Servers.hqueue_on_postgres, needs=("postgres",), is_hqueue=True, is_on_postgres=True)
SYNCED_REDIS = Store(Servers.synced_redis, needs=("redis",))
DEFAULT_REDIS = Store(Servers.default_redis, needs=("redis",))
POSTGRES = Store(Servers.postgres, needs=("postgres",), is_on_postgres=True)

# Systems take turns in this order, so those that are compared are close in time.
SYSTEMS = [
    System("hqueue", "HQueue, Python", python("with_hqueue.py"), HQUEUE),
    System("hqueue-typescript", "HQueue, TypeScript", node("with-hqueue.ts"), HQUEUE),
    System("bullmq", "BullMQ, synced", node("with-bullmq.ts"), SYNCED_REDIS),
    System("bullmq-unsynced", "BullMQ, unsynced", node("with-bullmq.ts"), DEFAULT_REDIS),
    System("dramatiq", "Dramatiq, synced", python("with_dramatiq.py"), SYNCED_REDIS),
    System("dramatiq-unsynced", "Dramatiq, unsynced", python("with_dramatiq.py"), DEFAULT_REDIS),
    System("celery", "Celery, synced", python("with_celery.py"), SYNCED_REDIS),
    System("celery-unsynced", "Celery, unsynced", python("with_celery.py"), DEFAULT_REDIS),
    System("hqueue-postgres", "HQueue on PostgreSQL, Python", python("with_hqueue.py"), HQUEUE_ON_POSTGRES),
    System("hqueue-typescript-postgres", "HQueue on PostgreSQL, TypeScript", node("with-hqueue.ts"), HQUEUE_ON_POSTGRES),
    System("graphile-worker", "graphile-worker", node("with-graphile-worker.ts"), POSTGRES),
    System("hqueue-go-postgres", "HQueue on PostgreSQL, Go", go("hqueue"), HQUEUE_ON_POSTGRES),
    System("river", "River", go("river"), POSTGRES),
]
