"""Ends a child of the worker command that Python can no longer run, because a job holds the GIL or prevents the exit."""

import asyncio
import faulthandler

from .. import _runtime
from .._errors import Error, ErrorCode, has_code
from .._message import duration_ms
from .._registration import option_text
from ._channel import EXIT_SECONDS
from ._sender import SUBSCRIBER
from ._worker import Subscription

_POSTPONE_SECONDS = 5
"""How often the alarm is postponed. Each time starts a thread."""
_DEFAULT_WORKER_TIMEOUT = "30s"
_LONGEST_WORKER_TIMEOUT = 3600.0
"""The limit of the option, which is assumed until a broker has been asked."""
_STDERR = 2


def _set(seconds: float) -> None:
    """Prints all stacks and exits after this time, even if a job holds the GIL. It replaces the previous alarm."""
    faulthandler.dump_traceback_later(seconds, exit=True, file=_STDERR)


class Alarm:
    """It is postponed by the I/O thread, which also sends the heartbeats. So it goes off only after the broker has taken all jobs away."""

    def __init__(self) -> None:
        self._worker_timeouts: dict[str, float] = {}
        self._timer: asyncio.TimerHandle | None = None

    def keep_postponing(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = _runtime.loop().call_later(_POSTPONE_SECONDS, self.keep_postponing)
        _set(max(self._worker_timeouts.values(), default=_LONGEST_WORKER_TIMEOUT) + _POSTPONE_SECONDS)

    def limit_exit(self) -> None:
        """Python waits for an executor's threads when it exits, and a hung job may have one."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        _set(EXIT_SECONDS)

    async def read_worker_timeout(self, subscription: Subscription) -> None:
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
        if self._timer is not None:
            self.keep_postponing()
