"""Owns the processes and the files of a run."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Self

import cpu_time

INTERRUPTS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# Enough for the end of a stack trace.
LOG_LINES = 20


class Failure(Exception):
    """A system has not done what a measurement needs."""


@dataclass(frozen=True)
class Process:
    """A program with its children, in a process group of their own."""

    name: str
    popen: subprocess.Popen[bytes]
    log: Path
    stop_signal: signal.Signals
    start_again: Callable[[], "Process"]

    def send(self, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.popen.pid, number)

    def has_ended(self) -> bool:
        # The process is not reaped before `stop`, so its id cannot pass to another program.
        return os.waitid(os.P_PID, self.popen.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    def peak_memory_mib(self) -> float:
        """The largest resident size so far, without the children."""
        if self.has_ended():
            raise self.failure("has ended")
        words = Path(f"/proc/{self.popen.pid}/status").read_text().split()
        return int(words[words.index("VmHWM:") + 1]) / 1024

    def cpu_seconds(self) -> float:
        """The user and system time so far, without the children."""
        if self.has_ended():
            raise self.failure("has ended")
        return cpu_time.own_seconds(self.popen.pid)

    def stop(self) -> None:
        if self.popen.returncode is None:
            self.send(self.stop_signal)
            self.popen.wait()

    def failure(self, what: str) -> Failure:
        lines = self.log.read_text(errors="replace").splitlines()
        return Failure("\n".join([f"{self.name} {what}", *lines[-LOG_LINES:]]))


class Processes:
    """A temporary directory and the processes that use it. Leaving the context removes both."""

    def __init__(self, parent: Path) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="hqueue-bench-", dir=parent)).resolve()
        self.started: list[Process] = []

    def start(
        self,
        name: str,
        command: Sequence[str | Path],
        *,
        environment: Mapping[str, str] | None = None,
        piped: bool = False,
        user: str | None = None,
        stop_signal: signal.Signals = signal.SIGKILL,
    ) -> Process:
        log = self.directory / f"{name}.log"
        if log.exists():
            log.rename(self.directory / f"{name}.{len(self.started):04}.log")
        # The settings of a real cluster or database must not reach the programs.
        inherited = {key: value for key, value in os.environ.items() if not key.startswith(("HQUEUE_", "PG", "CELERY_"))}
        with log.open("wb") as output:
            popen = subprocess.Popen(
                command,
                cwd=self.directory,
                env={**inherited, **(environment or {})},
                stdin=subprocess.PIPE if piped else subprocess.DEVNULL,
                stdout=subprocess.PIPE if piped else output,
                stderr=output,
                user=user,
                start_new_session=True,
            )
        start_again = partial(self.start, name, command, environment=environment, piped=piped, user=user, stop_signal=stop_signal)
        process = Process(name, popen, log, stop_signal, start_again)
        self.started.append(process)
        return process

    def run(self, name: str, command: Sequence[str | Path], user: str | None = None) -> str:
        """Waits for the command to succeed, and returns its output."""
        process = self.start(name, command, user=user)
        if process.popen.wait() != 0:
            raise process.failure("failed")
        return process.log.read_text()

    def __enter__(self) -> Self:
        for number in INTERRUPTS:
            signal.signal(number, signal.default_int_handler)
        return self

    def __exit__(self, *_: object) -> None:
        # A second interrupt must not cut this short.
        for number in INTERRUPTS:
            signal.signal(number, signal.SIG_IGN)
        for process in reversed(self.started):
            process.stop()
        shutil.rmtree(self.directory)
