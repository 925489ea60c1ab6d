"""Starts and stops the brokers of the training, and their database."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import hqueue_sdk
from tally import PATIENCE_SECONDS, TrainingFailed, wait_until

# Enough for a panic and what led to it.
LOG_LINES = 30


@dataclass(frozen=True)
class Site:
    binary: Path
    directory: Path
    profiles: Path | None

    def environment(self, profile_name: str) -> dict[str, str]:
        return os.environ | {"LLVM_PROFILE_FILE": str((self.profiles or self.directory) / f"{profile_name}.profraw")}

    def start(self, *arguments: str | Path, output: IO[bytes] | int) -> subprocess.Popen[bytes]:
        # With %m, all commands add their counts to one file.
        return subprocess.Popen([self.binary, *arguments], env=self.environment("commands-%m"), stdin=subprocess.DEVNULL, stdout=output)

    def run(self, *arguments: str | Path) -> bytes:
        command = [self.binary, *arguments]
        done = subprocess.run(command, env=self.environment("commands-%m"), input=b"", capture_output=True, timeout=PATIENCE_SECONDS, check=False)
        if done.returncode != 0:
            raise TrainingFailed(f"hqueue {arguments[0]} has failed: {done.stderr.decode()}")
        return done.stdout


@dataclass(frozen=True)
class Deployment:
    site: Site
    share: float
    url: str
    http_address: str
    security: Path | None = None
    is_on_postgres: bool = False

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.share))

    def connect(self) -> hqueue_sdk.Client:
        if self.security:
            return hqueue_sdk.connect(self.url, tls_ca=self.security / "ca.pem", token_file=self.security / "admin.token")
        return hqueue_sdk.connect(self.url)

    @property
    def flags(self) -> list[str]:
        credentials = [f"--tls-ca={self.security}/ca.pem", f"--token-file={self.security}/admin.token"] if self.security else []
        return [f"--connect={self.url}", *credentials]

    def run(self, *arguments: str | Path) -> bytes:
        return self.site.run(*arguments, *self.flags)


@contextlib.contextmanager
def stopping(process: subprocess.Popen[bytes], stop_signal: signal.Signals = signal.SIGTERM) -> Iterator[None]:
    try:
        yield
    finally:
        process.send_signal(stop_signal)
        try:
            process.wait(PATIENCE_SECONDS)
        finally:
            process.kill()


@contextlib.contextmanager
def serving(process: subprocess.Popen[bytes], log: Path, ready: str, stop_signal: signal.Signals) -> Iterator[re.Match[str]]:
    """Yields the line that says that the server is ready. Shows the end of its log after any failure."""
    try:
        with stopping(process, stop_signal):
            wait_until(lambda: re.search(ready, log.read_text()) or process.poll() is not None, f"{log.stem} to start")
            line = re.search(ready, log.read_text())
            if not line:
                raise TrainingFailed(f"{log.stem} has not started")
            yield line
        if process.returncode != 0:
            raise TrainingFailed(f"{log.stem} has exited with {process.returncode}")
    except Exception:
        print(f"\nthe log of {log.stem} ends with:", *log.read_text().splitlines()[-LOG_LINES:], sep="\n")
        raise


@contextlib.contextmanager
def broker(site: Site, name: str, *arguments: str | Path) -> Iterator[tuple[str, str]]:
    """Yields the addresses for clients and for HTTP."""
    log = site.directory / f"{name}.log"
    command = [site.binary, *arguments, "--data", site.directory / name, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
    with log.open("wb") as output:
        process = subprocess.Popen(command, env=site.environment(name), stdout=output, stderr=output, start_new_session=True)
    with serving(process, log, r"(?s)serving on ([\d.:]+),.*metrics on https?://([\d.:]+)/", signal.SIGTERM) as line:
        yield line[1], line[2]
    # The counts are written when the process exits normally. Until then, the file is empty.
    if site.profiles:
        profile = site.profiles / f"{name}.profraw"
        if not profile.exists() or profile.stat().st_size == 0:
            raise TrainingFailed(f"the broker has written no profile to {profile}: it is not instrumented, or has skipped its exit handlers")


@contextlib.contextmanager
def database() -> Iterator[str]:
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), key=lambda path: float(path.parents[1].name)).parent
    # PostgreSQL refuses to run as root.
    user = "nobody" if os.geteuid() == 0 else None
    with socket.socket() as reservation, tempfile.TemporaryDirectory(prefix="hqueue-training-") as directory:
        # A bound socket that does not listen keeps the kernel from giving the port to another process.
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        port = reservation.getsockname()[1]
        if user:
            shutil.chown(directory, user)
        create = [f"{programs}/initdb", "-D", "data", "-U", "training", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"]
        subprocess.run(create, cwd=directory, user=user, stdout=subprocess.DEVNULL, check=True)
        log = Path(directory, "postgres.log")
        command = [f"{programs}/postgres", "-D", "data", "-h", "127.0.0.1", "-p", str(port), "-k", ""]
        with log.open("wb") as output:
            process = subprocess.Popen(command, cwd=directory, user=user, stdout=output, stderr=output, start_new_session=True)
        with serving(process, log, "ready to accept", signal.SIGINT):
            yield f"postgres://training@127.0.0.1:{port}/postgres"


@contextlib.contextmanager
def on_log(site: Site, share: float) -> Iterator[Deployment]:
    # A binary that writes no profile fails here, before any work.
    with broker(site, "first-start", "standalone"):
        pass
    with broker(site, "log", "standalone") as (address, http):
        yield Deployment(site, share, f"hqueue://{address}", http)
    # A second start recovers the log, and then reads it from the disk.
    (site.directory / "log").rename(site.directory / "recovery")
    with broker(site, "recovery", "standalone") as (address, _):
        site.run("scan", "lines", f"--connect={address}")


@contextlib.contextmanager
def secured(site: Site, share: float) -> Iterator[Deployment]:
    security = site.directory / "security"
    token = site.run("auth", "init", security, "--host", "127.0.0.1")
    (security / "admin.token").touch(0o600)
    (security / "admin.token").write_bytes(token)
    with broker(site, "secured", "standalone", "--security", security) as (address, http):
        yield Deployment(site, share, f"hqueue://{address}", http, security)


@contextlib.contextmanager
def on_postgres(site: Site, share: float) -> Iterator[Deployment]:
    with database() as url, broker(site, "alone", "broker", "--postgres", url) as (address, http):
        yield Deployment(site, share, f"hqueue://{address}", http, is_on_postgres=True)


@contextlib.contextmanager
def pair_on_postgres(site: Site, share: float) -> Iterator[Deployment]:
    with (
        database() as url,
        broker(site, "first", "broker", "--postgres", url) as (first, http),
        broker(site, "second", "broker", "--postgres", url) as (second, _),
    ):
        yield Deployment(site, share, f"hqueue://{first},{second}", http, is_on_postgres=True)
