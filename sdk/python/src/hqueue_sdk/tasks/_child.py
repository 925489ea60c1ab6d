"""A worker process under a supervisor. It reports its state and follows orders, and `Pool` explains the decisions behind them."""

import asyncio
import contextlib
import dataclasses
import functools
import itertools
import json
import logging
import os
import sys
from collections.abc import Callable, Sequence

from .. import _runtime
from .._message import Message
from .._push import Push
from . import _ports, _programs
from ._alarm import Alarm
from ._channel import Channel, Note, Order, Report
from ._job_programs import JobPrograms
from ._worker import Subscription, Worker

_CHECK_SECONDS = 1
"""How often a child looks at its jobs and its connections, which costs less than a hook in every job."""
_PAUSED_CHECK_SECONDS = 0.05
"""A paused child looks more often, because jobs may be waiting for its replacement."""
_PROGRESS_SECONDS = 0.1
"""How often a child counts down to `--max-jobs`. The quickest replacement takes a few times as long to start."""


class Child:
    """Only the I/O thread reads the channel and changes the state."""

    def __init__(self, channel: Channel, worker: Worker, max_jobs: int | None) -> None:
        self._channel = channel
        self._worker = worker
        self._max_jobs = max_jobs
        self._mark = os.environ[_programs.MARK_VARIABLE]
        self._job_programs = JobPrograms(channel)
        self._alarm = Alarm()
        self._finished = itertools.count(1)
        self._last_finished = 0
        self._may_attach = asyncio.Event()
        self._unattached = 0
        self._is_ready = False
        self._is_due = False
        self._awaited: tuple[set[Push], Report] | None = None
        """Some jobs, and what to report when they have ended."""
        self._timer: asyncio.TimerHandle | None = None

    def run(self, subscriptions: Sequence[Subscription]) -> None:
        self._unattached = len(subscriptions)
        self._worker.on_declared = lambda declared: _runtime.block_on(self._on_declared(declared))
        _runtime.block_on(self._begin())
        try:
            self._worker.run([self._supervised(each) for each in subscriptions])
        finally:
            _runtime.block_on(self._end())
            with contextlib.suppress(OSError, ValueError):
                sys.stdout.flush()

    def _supervised(self, subscription: Subscription) -> Subscription:
        def on_attaching() -> None:
            _runtime.block_on(self._alarm.read_worker_timeout(subscription))
            if self._channel.is_spare:
                _runtime.block_on(self._wait_as_spare())

        listener = functools.partial(self._run_job, subscription.listener)
        supervised = dataclasses.replace(
            subscription, listener=listener, on_attaching=on_attaching, on_hung=self._on_hung, is_replacement=self._channel.is_replacement
        )
        return supervised.announcing(lambda text: _runtime.block_on(self._on_attached(text)))

    def _run_job(self, listener: Callable[[Message], None], message: Message) -> None:
        # A job that crashes the process must not look like a failed start, which could end the command.
        if not self._is_ready:
            _runtime.block_on(self._report_ready())
        try:
            self._job_programs.run(listener, message)
        finally:
            finished = next(self._finished)
            self._last_finished = finished
            if finished == self._max_jobs:
                # Waiting keeps this thread from starting the next job of its batch.
                _runtime.block_on(self._on_max_jobs())

    async def _begin(self) -> None:
        _runtime.loop().add_reader(self._channel.descriptor, self._read)
        self._alarm.keep_postponing()

    async def _wait_as_spare(self) -> None:
        self._channel.send(Report.LOADED)
        await self._may_attach.wait()

    async def _end(self) -> None:
        # A spare's threads then find that the worker has stopped.
        self._may_attach.set()
        self._alarm.limit_exit()
        self._job_programs.close()
        if self._worker.slots.has_jobs():
            # The supervisor kills them after the exit. Doing it here would wake the jobs that are waiting for them.
            self._channel.send(Note.LEAVES, " ".join(_programs.programs_of(os.getpid())))

    async def _on_declared(self, declared: dict[str, str]) -> None:
        self._channel.send(Note.DECLARED, json.dumps(declared))

    async def _on_attached(self, text: str) -> None:
        self._unattached -= 1
        if not self._unattached:
            await self._report_ready()
        self._channel.send(Note.PRINT, text)

    async def _report_ready(self) -> None:
        if not self._is_ready:
            if _ports.holds_port():
                self._channel.send(Report.HOLDS_PORT)
            self._channel.send(Report.READY)
            self._is_ready = True
            self._check()
            self._count_down(reported=None)

    def _count_down(self, reported: int | None) -> None:
        if self._max_jobs is None or self._is_due:
            return
        jobs_left = self._max_jobs - self._last_finished
        if jobs_left != reported:
            self._channel.send(Note.JOBS_LEFT, str(jobs_left))
        _runtime.loop().call_later(_PROGRESS_SECONDS, self._count_down, jobs_left)

    async def _on_max_jobs(self) -> None:
        self._become_due(logging.INFO, f"it has run {self._max_jobs} jobs")

    def _on_hung(self, message: Message) -> None:
        self._become_due(logging.WARNING, f"a job of task {message.topic} is hung")

    def _become_due(self, level: int, reason: str) -> None:
        if self._is_due:
            return
        self._is_due = True
        _runtime.log(level, "worker process %d ends after its other jobs, because %s", os.getpid(), reason)
        self._channel.send(Report.DUE)
        self._set_paused(True)

    def _read(self) -> None:
        for word, text in self._channel.receive():
            if word is Order.BEGIN:
                self._may_attach.set()
            elif word is Order.PAUSE:
                self._set_paused(True)
            elif word is Order.KEEP_SCHEDULES:
                self._worker.kept_schedules.update(json.loads(text))
            elif word is Order.RESUME:
                _runtime.log(logging.WARNING, "worker process %d takes jobs again, because it cannot be replaced yet", os.getpid())
                self._set_paused(False)
            elif word is Order.RETIRE:
                self._awaited = None
                self._worker.retire()
            elif word is Order.STOP:
                # Under gevent, only a thread of the application can wake the worker.
                _runtime.process().callbacks.post(self._worker.stop)
        if self._channel.is_closed:
            self._follow_parent()

    def _follow_parent(self) -> None:
        """The parent was killed, which must end the whole worker."""
        try:
            if self._worker.slots.has_jobs():
                _programs.kill_programs(self._mark, _programs.programs_of(os.getpid()), self._job_programs.origins)
        finally:
            os._exit(1)

    def _set_paused(self, is_paused: bool) -> None:
        self._worker.slots.set_paused(is_paused)
        self._awaited = (self._worker.slots.healthy_jobs(), Report.IDLE if is_paused else Report.CLEARED)
        self._check()

    def _check(self) -> None:
        self._job_programs.report_oldest()
        slots = self._worker.slots
        if self._awaited is not None:
            jobs, report = self._awaited
            if jobs.isdisjoint(slots.healthy_jobs()):
                self._awaited = None
                self._channel.send(report)
        if slots.are_all_hung():
            self._channel.send(Report.BLOCKED)
        if not slots.is_paused and slots.are_attached():
            self._channel.send(Note.HEALTHY)
        if self._timer is not None:
            self._timer.cancel()
        seconds = _PAUSED_CHECK_SECONDS if slots.is_paused and self._awaited else _CHECK_SECONDS
        self._timer = _runtime.loop().call_later(seconds, self._check)
