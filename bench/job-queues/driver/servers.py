"""Starts the servers that systems store their jobs in."""

import os
import re
import shutil
import signal
import socket
import subprocess
import time
from pathlib import Path

from paths import PEERS
from processes import Process, Processes

# Starting takes a few seconds at most on an idle machine.
START_SECONDS = 60
# What a broker, Redis or PostgreSQL logs when it has started.
READY = "serving on|[Rr]eady to accept"
POSTGRES_SETTINGS = [
    # The same sizes as in bench/postgres: the data fits into memory, and no checkpoint is forced.
    "shared_buffers=512MB",
    "max_wal_size=4GB",
    # The pools of all systems are open at once.
    "max_connections=200",
]


class Servers:
    """Each method returns a URL. Redis and PostgreSQL start when they are first needed, and are shared."""

    def __init__(self, processes: Processes, broker: Path | None = None, broker_flags: tuple[str, ...] = ()) -> None:
        self.versions: dict[str, str] = {}
        self.behind: dict[str, list[Process]] = {}
        """The processes that serve each URL."""
        self._processes = processes
        self._broker_program = str(broker or os.environ["HQUEUE_BIN"])
        self._broker_flags = broker_flags
        self._redis_ports: dict[str, int] = {}
        self._postgres_port: int | None = None

    def hqueue(self, name: str, build: Path | None = None) -> str:
        return self.broker(name, ["standalone"], build)

    def hqueue_on_postgres(self, name: str, build: Path | None = None) -> str:
        database = self.postgres(name)
        url = self.broker(name, ["broker", "--postgres", database], build)
        self.behind[url].extend(self.behind[database])
        return url

    def synced_redis(self, _name: str) -> str:
        return self._redis("redis-synced", ["--appendonly", "yes", "--appendfsync", "always"])

    def default_redis(self, _name: str) -> str:
        """By default Redis only writes snapshots, at most once a minute. It evicts nothing, as BullMQ requires."""
        return self._redis("redis-default", [])

    def postgres(self, name: str) -> str:
        """Creates a database with this name."""
        if self._postgres_port is None:
            self._postgres_port = self._start_postgres()
        port = str(self._postgres_port)
        self._processes.run(f"{name}-createdb", [postgres_program("createdb"), "-h", "127.0.0.1", "-p", port, "-U", "bench", name])
        return self._served_by("postgres", f"postgres://bench@127.0.0.1:{port}/{name}")

    def _served_by(self, name: str, url: str) -> str:
        self.behind[url] = [process for process in self._processes.started if process.name == name]
        return url

    def broker(self, name: str, arguments: list[str], build: Path | None = None) -> str:
        """`build` replaces the binary that is being measured."""
        program = str(build or self._broker_program)
        self.versions[program if build else "HQueue"] = version_of(program)
        address = f"127.0.0.1:{free_port()}"
        flags = ["--data", f"{name}-data", "--listen", address, "--http", "127.0.0.1:0", *self._broker_flags]
        broker = self._processes.start(f"{name}-broker", [program, *arguments, *flags])
        wait_for_line(broker, READY)
        return self._served_by(broker.name, f"hqueue://{address}")

    def _redis(self, name: str, settings: list[str]) -> str:
        if name not in self._redis_ports:
            self._redis_ports[name] = self._start_redis(name, settings)
        return self._served_by(name, f"redis://127.0.0.1:{self._redis_ports[name]}")

    def _start_redis(self, name: str, settings: list[str]) -> int:
        # bench/peers/install takes Redis from conda-forge if it can, and otherwise unpacks Debian's.
        program = PEERS / "redis/bin/redis-server"
        environment = {}
        if not program.exists():
            program = PEERS / "debian/usr/bin/redis-server"
            environment["LD_LIBRARY_PATH"] = ":".join(str(path) for path in PEERS.glob("debian/usr/lib/*-linux-gnu"))
        (self._processes.directory / name).mkdir()
        port = free_port()
        command = [str(program), "--bind", "127.0.0.1", "--port", str(port), "--dir", name, *settings]
        server = self._processes.start(name, command, environment=environment)
        wait_for_line(server, READY)
        self.versions["Redis"] = wait_for_line(server, r"Redis version=([\d.]+)")[1]
        return port

    def _start_postgres(self) -> int:
        port = free_port()
        initdb = [postgres_program("initdb"), "-U", "bench", "-A", "trust", "-E", "UTF8", "--no-locale"]
        start_postgres(self._processes, "postgres", port, initdb)
        self.versions["PostgreSQL"] = version_of(postgres_program("postgres"))
        return port


def start_postgres(processes: Processes, name: str, port: int, create: list[str]) -> Process:
    """`create` is the command that fills the data directory, which is called `name`."""
    data = processes.directory / name
    data.mkdir(mode=0o700)
    # PostgreSQL refuses to run as root.
    user = "nobody" if os.geteuid() == 0 else None
    if user is not None:
        processes.directory.chmod(0o711)
        shutil.chown(data, user)
    processes.run(f"{name}-create", [*create, "-D", data], user)
    command = [postgres_program("postgres"), "-D", str(data), "-h", "127.0.0.1", "-p", str(port), "-k", ""]
    settings = [f"--{setting}" for setting in POSTGRES_SETTINGS]
    # After SIGKILL, its children and its shared memory would stay behind.
    server = processes.start(name, [*command, *settings], user=user, stop_signal=signal.SIGQUIT)
    wait_for_line(server, READY)
    return server


def postgres_program(name: str) -> str:
    newest = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), key=lambda path: float(path.parent.parent.name))
    return str(newest.with_name(name))


def version_of(program: str) -> str:
    output = subprocess.check_output([program, "--version"], text=True)
    return next(word for word in output.split() if word[0].isdigit())


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def wait_for_line(server: Process, pattern: str) -> re.Match[str]:
    deadline = time.monotonic() + START_SECONDS
    while not (line := re.search(pattern, server.log.read_text(errors="replace"))):
        if server.has_ended() or time.monotonic() > deadline:
            raise server.failure("did not start")
        time.sleep(0.02)
    return line
