"""Retries the calls that the broker does not deduplicate: puts by name, cancels by name or id, and those that read or manage jobs.

Everything here runs on the I/O thread.
"""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Any

from .. import _decode, _job_status
from .._brokers import Progress
from .._errors import Error, ErrorCode, has_code, is_transient
from .._runtime import backoffs
from .._silence import Patience
from .._waiting import within
from ._destination import Destination


async def cancel(destination: Destination, arguments: list[bytes]) -> bool:
    try:
        return bool(await Tries(destination, time.monotonic()).call("cancelNamed", _decode.BOOL, arguments))
    except Error as error:
        if has_code(error, ErrorCode.NOT_FOUND):
            return False
        raise


async def cancel_job(destination: Destination, arguments: list[bytes]) -> bool:
    change: _decode.JobChange = await Tries(destination, time.monotonic()).call("cancelJob", _decode.struct(_decode.JobChange), arguments)
    return change.applied


async def status(destination: Destination, arguments: list[bytes]) -> _job_status.JobStatus:
    return _job_status.public(await Tries(destination, time.monotonic()).call("getJobStatus", _job_status.STATUS, arguments))


class Tries:
    """The tries of one call. Once one may have taken effect, another starts only before `repeatable_until`.

    `check` gets each result, and can fail its try by raising an `Error`.
    """

    def __init__(
        self,
        destination: Destination,
        started: float,
        repeatable_until: float = math.inf,
        *,
        may_create: bool = False,
        check: Callable[[Any], None] = lambda _: None,
    ) -> None:
        self._destination = destination
        self._check = check
        self._may_create = may_create
        self._started = started
        self._deadline = started + destination.retry_for
        self._patience = Patience(min(self._deadline, repeatable_until))
        self._progress = Progress()
        self._maybe_stored = False
        self._last_error: Error | None = None

    @property
    def maybe_stored(self) -> bool:
        return self._maybe_stored or self._progress.maybe_stored

    def follow(self, error: Error) -> None:
        """Takes over after a failed try that was made elsewhere. Raises its error if there must be no repeat."""
        self._maybe_stored = error.maybe_stored
        if error.maybe_stored and time.monotonic() >= self._patience.repeatable_until:
            raise error

    async def call(self, method: str, returns: _decode.Kind, arguments: list[bytes], *, may_retry: bool = True) -> Any:
        tries = asyncio.ensure_future(self._repeat(method, returns, arguments, may_retry))
        try:
            if not await within(self._started + self._destination.time_limit - time.monotonic(), tries):
                raise self._last_error or self._destination.publisher.timed_out()
        except Error as error:
            error.maybe_stored = self.maybe_stored
            raise
        return tries.result()

    async def _repeat(self, method: str, returns: _decode.Kind, arguments: list[bytes], may_retry: bool) -> Any:
        pauses = backoffs()
        while True:
            try:
                if self._may_create and self._destination.declaration.is_due:
                    await self._destination.declaration.send()
                result = await self._destination.brokers.call(method, returns, *arguments, patience=self._patience, progress=self._progress)
                self._check(result)
                return result
            except Error as error:
                if self._may_create and has_code(error, ErrorCode.NOT_FOUND):
                    self._may_create = False
                    await self._destination.declaration.send()
                    continue
                self._last_error = error
                self._maybe_stored |= error.maybe_stored
                limit = self._patience.repeatable_until if self._maybe_stored else self._deadline
                pause = next(pauses)
                if not (may_retry and is_transient(error)) or time.monotonic() + pause > limit:
                    raise
            await asyncio.sleep(pause)
