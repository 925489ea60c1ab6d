"""A worker process under a supervisor. It *retires* when a job hangs or it has run enough: it finishes its other jobs, and exits.

The two share a socket, the *channel*. The child sends the lines `READY` and `RETIRING`, and the parent sends `STOP`.
"""

import asyncio
import contextlib
import dataclasses
import faulthandler
import functools
import itertools
import logging
import os
import sys
from collections.abc import Callable, Sequence

from .. import _runtime
from .._errors import Error, ErrorCode, has_code
from .._message import Message, duration_ms
from .._registration import option_text
from ._worker import SUBSCRIBER, Subscription, Worker

CHANNEL_VARIABLE = "HQUEUE_WORKER_CHANNEL"
READY = b"ready "
"""The rest of the line is an escaped text to print."""
RETIRING = b"retiring\n"
STOP = b"stop\n"
CANNOT_RUN = 78
"""The exit status after an error that a restart is unlikely to repair. It is EX_CONFIG of sysexits.h."""
EXIT_SECONDS = 20
"""How long a child may take to exit after its last job. The SDK's own `atexit` function can need 17 s."""

_ALARM_SECONDS = 5
"""How often the alarm is postponed. Each time starts a thread."""
_DEFAULT_WORKER_TIMEOUT = "30s"
_LONGEST_WORKER_TIMEOUT = 3600.0
"""The limit of the option, which is assumed until a broker has been asked."""
_STDERR = 2


def inherited_channel() -> int | None:
    """Returns the channel if this process is a child, and hides it from the programs that jobs start."""
    if CHANNEL_VARIABLE not in os.environ:
        return None
    channel = int(os.environ.pop(CHANNEL_VARIABLE))
    os.set_inheritable(channel, False)
    os.set_blocking(channel, True)
    return channel


def _set_alarm(seconds: float) -> None:
    """Prints all stacks and exits after this time, even if a job holds the GIL. It replaces the previous alarm."""
    faulthandler.dump_traceback_later(seconds, exit=True, file=_STDERR)


class Child:
    """Only the I/O thread uses the channel."""

    def __init__(self, channel: int, worker: Worker, max_jobs: int | None) -> None:
        self._channel = channel
        self._worker = worker
        self._max_jobs = max_jobs
        self._finished = itertools.count(1)
        self._worker_timeouts: dict[str, float] = {}
        self._alarm_timer: asyncio.TimerHandle | None = None

    def run(self, subscriptions: Sequence[Subscription]) -> None:
        _runtime.block_on(self._begin())
        try:
            self._worker.run([self._supervised(each).announcing(self._announce) for each in subscriptions])
        finally:
            _runtime.block_on(self._end())
            with contextlib.suppress(OSError, ValueError):
                sys.stdout.flush()

    def _supervised(self, subscription: Subscription) -> Subscription:
        def on_attaching() -> None:
            _runtime.block_on(self._read_worker_timeout(subscription))

        listener = subscription.listener
        if self._max_jobs is not None:
            listener = functools.partial(self._count, listener)
        return dataclasses.replace(subscription, listener=listener, on_attaching=on_attaching, on_hung=self._on_hung)

    def _announce(self, text: str) -> None:
        _runtime.call_soon(functools.partial(self._send, READY + text.encode("unicode_escape") + b"\n"))

    async def _begin(self) -> None:
        _runtime.loop().add_reader(self._channel, self._read)
        self._postpone_alarm()

    async def _end(self) -> None:
        """Python waits for an executor's threads when it exits, and a hung job may have one."""
        if self._alarm_timer is not None:
            self._alarm_timer.cancel()
            self._alarm_timer = None
        _set_alarm(EXIT_SECONDS)

    def _postpone_alarm(self) -> None:
        """This thread also sends the heartbeats, so the alarm goes off only after the broker has taken all jobs away."""
        if self._alarm_timer is not None:
            self._alarm_timer.cancel()
        self._alarm_timer = _runtime.loop().call_later(_ALARM_SECONDS, self._postpone_alarm)
        _set_alarm(max(self._worker_timeouts.values(), default=_LONGEST_WORKER_TIMEOUT) + _ALARM_SECONDS)

    async def _read_worker_timeout(self, subscription: Subscription) -> None:
        """This precedes the attach, because the first job may already hold the GIL."""
        sender = subscription.sender
        # Unlike the call below, this fails at once without a broker, so that the worker logs that it is waiting.
        await sender.client._open()
        try:
            options = (await sender.client._brokers.subscription(sender.name, SUBSCRIBER)).options
        except Error as error:
            if not has_code(error, ErrorCode.NOT_FOUND):
                return
            options = {name: option_text(name, value) for name, value in (subscription.options or {}).items()}
        seconds = duration_ms((options or {}).get("worker-timeout", _DEFAULT_WORKER_TIMEOUT)) / 1000
        self._worker_timeouts[sender.name] = seconds or _LONGEST_WORKER_TIMEOUT
        if self._alarm_timer is not None:
            self._postpone_alarm()

    def _read(self) -> None:
        with contextlib.suppress(OSError):
            if os.read(self._channel, len(STOP)):
                # Under gevent, only a thread of the application can wake the worker.
                _runtime.process().callbacks.post(self._worker.stop)
                return
        # The parent was killed, which must end the whole worker.
        os._exit(1)

    def _send(self, line: bytes) -> None:
        with contextlib.suppress(OSError):
            while line:
                line = line[os.write(self._channel, line) :]

    def _count(self, listener: Callable[[Message], None], message: Message) -> None:
        try:
            listener(message)
        finally:
            if next(self._finished) == self._max_jobs:
                # Waiting keeps this thread from starting the next job of its batch.
                _runtime.block_on(self._on_max_jobs())

    async def _on_max_jobs(self) -> None:
        self._retire(logging.INFO, f"it has run {self._max_jobs} jobs")

    def _on_hung(self, message: Message) -> None:
        self._retire(logging.WARNING, f"a job of task {message.topic} is hung")

    def _retire(self, level: int, reason: str) -> None:
        if not self._worker.is_retiring:
            _runtime.log(level, "worker process %d ends after its other jobs, because %s", os.getpid(), reason)
            self._worker.retire()
            self._send(RETIRING)
