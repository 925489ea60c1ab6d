"""The parent process of a worker command. It tells `Pool` what happens to its children, and carries out the decisions.

Each child runs the original command line again. A fork would lose the threads that the application has started, and share its connections.
"""

import contextlib
import json
import os
import selectors
import signal
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from .._threads import logger
from . import _channel, _logs, _programs
from ._channel import Channel, Note, Order, Report
from ._pool import Ending, Pool, Step

PLAN_VARIABLE = "HQUEUE_WORKER_PLAN"

_TICK_SECONDS = 0.5
"""The pool's shortest deadline is twice as long."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    command: list[str]
    processes: int
    drain_timeout: float
    health_file: str | None
    log_level: str | None
    is_quiet: bool


def main() -> NoReturn:
    plan = Plan(**json.loads(os.environ.pop(PLAN_VARIABLE)))
    _logs.configure(plan.log_level)
    try:
        health = _HealthFile(plan.health_file)
    except OSError as error:
        sys.exit(f"error: cannot write the health file: {error}")
    status = _Supervisor(plan, health).run()
    health.remove()
    if status < 0:
        signal.signal(-status, signal.SIG_DFL)
        signal.raise_signal(-status)
        # A container's first process survives that, so it reports the signal as a shell does.
        status = 128 - status
    elif status > 0:
        logger.critical("the worker cannot run")
    # An ordinary exit would first restore the signals, so that a repeated one could change the status.
    os._exit(status)


class _HealthFile:
    def __init__(self, path: str | None) -> None:
        """Raises OSError if the file cannot be written. No probe may pass yet, so this removes an old file and creates none."""
        self._path = None if path is None else Path(path)
        self._is_failing = False
        if self._path is not None:
            if self._path.exists() and (not self._path.is_file() or self._path.stat().st_size):
                raise FileExistsError(f"{path} exists and is not an empty file")
            self.remove()
            if self._path.exists():
                # A writable file can be mounted into a read-only directory.
                self._path.open("a").close()
            else:
                tempfile.TemporaryFile(dir=self._path.parent).close()

    def touch(self) -> None:
        if self._path is None:
            return
        try:
            self._path.touch()
            self._is_failing = False
        except OSError as error:
            if not self._is_failing:
                logger.error("cannot write the health file: %s", error)
            self._is_failing = True

    def remove(self) -> None:
        if self._path is not None:
            with contextlib.suppress(OSError):
                self._path.unlink()


class _Process:
    def __init__(self, child_id: int, plan: Plan, *, is_spare: bool, is_replacement: bool) -> None:
        self.id = child_id
        self.is_ready = False
        self.handled_signals: set[int] = set()
        self.mark = os.urandom(16).hex()
        self.origins = _programs.Origins()
        self.programs: list[str] | None = None
        """The processes that it has started. This is set only if it ends with unfinished jobs."""
        ours, theirs = socket.socketpair()
        with ours, theirs:
            environment = {**os.environ, _channel.VARIABLE: str(theirs.fileno()), _programs.MARK_VARIABLE: self.mark}
            environment[_channel.SPARE_VARIABLE] = "1" if is_spare else ""
            environment[_channel.REPLACEMENT_VARIABLE] = "1" if is_replacement else ""
            self.popen = subprocess.Popen(plan.command, env=environment, pass_fds=[theirs.fileno()])
            self.channel = Channel(ours.detach())

    def send_signal(self, number: int) -> None:
        """Unlike the method of `Popen`, this leaves the exit status for the supervisor to collect."""
        with contextlib.suppress(OSError):
            os.kill(self.popen.pid, number)


class _Supervisor:
    def __init__(self, plan: Plan, health: _HealthFile) -> None:
        self._plan = plan
        self._health = health
        self._pool = Pool(plan.processes, plan.drain_timeout)
        self._children: dict[int, _Process] = {}
        self._printed: set[str] = set()
        self._declared: dict[str, str] = {}
        self._has_attached = False
        self._selector = selectors.DefaultSelector()
        self._stop_signals = {signal.SIGINT, signal.SIGTERM}
        # Under `nohup`, SIGHUP is ignored.
        if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
            self._stop_signals.add(signal.SIGHUP)

    def run(self) -> int:
        self._catch_signals()
        while self._pool.exit_status is None:
            for child_id, action in self._pool.decide(time.monotonic()):
                self._carry_out(child_id, action)
            self._read(_TICK_SECONDS)
            self._reap()
        return self._pool.exit_status

    def _catch_signals(self) -> None:
        """Has Python write the number of each signal to a pipe."""
        reading, writing = os.pipe()
        os.set_blocking(writing, False)
        signal.set_wakeup_fd(writing, warn_on_full_buffer=False)
        self._selector.register(reading, selectors.EVENT_READ)
        for number in (signal.SIGCHLD, *self._stop_signals):
            signal.signal(number, lambda *_: None)

    def _carry_out(self, child_id: int, action: Step | Order) -> None:
        if action in (Step.START, Step.START_SPARE):
            self._start(child_id, is_spare=action is Step.START_SPARE)
        elif child := self._children.get(child_id):
            if isinstance(action, Order):
                child.channel.send(action)
            else:
                logger.warning("killing worker process %d, which has not %s", child.popen.pid, "ended" if child.is_ready else "started")
                child.programs = _programs.programs_of(child.popen.pid)
                child.send_signal(signal.SIGKILL)

    def _start(self, child_id: int, *, is_spare: bool) -> None:
        try:
            child = _Process(child_id, self._plan, is_spare=is_spare, is_replacement=self._has_attached)
        except OSError as error:
            logger.error("cannot start a worker process: %s", error)
            self._pool.on_exit(child_id, _channel.CANNOT_RUN, time.monotonic())
            return
        self._children[child_id] = child
        self._selector.register(child.channel.descriptor, selectors.EVENT_READ, child)
        if self._declared:
            child.channel.send(Order.KEEP_SCHEDULES, json.dumps(self._declared))

    def _read(self, timeout: float) -> bool:
        """Returns whether there was anything to read."""
        readable = self._selector.select(timeout)
        for key, _ in readable:
            if key.data is None:
                self._on_signal(os.read(key.fd, 1)[0])
            else:
                self._read_channel(key.data)
        return bool(readable)

    def _on_signal(self, number: int) -> None:
        for child in self._children.values():
            if number in child.handled_signals:
                child.send_signal(number)
        if number in self._stop_signals:
            self._pool.on_signal(number, time.monotonic())

    def _read_channel(self, child: _Process) -> None:
        for word, text in child.channel.receive():
            if isinstance(word, Report):
                child.is_ready |= word is Report.READY
                self._has_attached |= child.is_ready
                self._pool.on_report(child.id, word, time.monotonic())
            elif word is Note.HEALTHY:
                self._health.touch()
            elif word is Note.JOBS_LEFT:
                self._pool.on_jobs_left(child.id, int(text), time.monotonic())
            elif word is Note.DECLARED:
                self._keep_schedules(json.loads(text))
            elif word is Note.HANDLES:
                self._forward_signals(child, set(map(int, text.split())))
            elif word is Note.ORIGINS:
                child.origins.update(text)
            elif word is Note.LEAVES:
                child.programs = text.split()
            elif word is Note.PRINT:
                self._print_once(text)
        if child.channel.is_closed:
            self._selector.unregister(child.channel.descriptor)

    def _keep_schedules(self, declared: dict[str, str]) -> None:
        """The children that have already started need the order too, because one may attach much later."""
        if changed := dict(declared.items() - self._declared.items()):
            self._declared |= changed
            for child in self._children.values():
                child.channel.send(Order.KEEP_SCHEDULES, json.dumps(changed))

    def _forward_signals(self, child: _Process, numbers: set[int]) -> None:
        child.handled_signals = numbers
        for number in numbers:
            signal.signal(number, lambda *_: None)
        if signal.SIGHUP in numbers:
            self._stop_signals.discard(signal.SIGHUP)

    def _print_once(self, text: str) -> None:
        if not self._plan.is_quiet and text not in self._printed:
            self._printed.add(text)
            with contextlib.suppress(OSError, UnicodeError):
                # Under PYTHONUNBUFFERED, `end` is a separate write, and a job's output could come before it.
                print(f"{text}\n", end="", flush=True)

    def _reap(self) -> None:
        """Collects every process that has ended, because a container's first process also inherits all orphans."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            if child := next((each for each in self._children.values() if each.popen.pid == pid), None):
                self._on_exit(child, os.waitstatus_to_exitcode(status))

    def _on_exit(self, child: _Process, status: int) -> None:
        child.popen.returncode = status
        del self._children[child.id]
        # The pool must first learn of the child's last reports, and of a signal that has reached both processes.
        while self._read(0):
            pass
        # A process that the child has forked may keep the channel open.
        if not child.channel.is_closed:
            self._selector.unregister(child.channel.descriptor)
        os.close(child.channel.descriptor)
        ending = self._pool.on_exit(child.id, status, time.monotonic())
        if status != 0 or child.programs is not None:
            _programs.kill_programs(child.mark, child.programs or (), child.origins)
        cause = f"signal {-status}" if status < 0 else f"status {status}"
        if ending is Ending.CRASHED:
            logger.warning("worker process %d has ended with %s, and is replaced", child.popen.pid, cause)
        elif ending is Ending.FAILED_TO_START:
            logger.error("worker process %d has failed to start, and has ended with %s", child.popen.pid, cause)
