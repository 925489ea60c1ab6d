"""Puts and cancels jobs by name, and reads a job's status, with retries. The broker deduplicates none of these calls.

Everything here runs on the I/O thread.
"""

import asyncio
import math
import time
from typing import Any

from .. import _decode, _job_status, _named, _put
from .._brokers import Progress
from .._errors import Error, ErrorCode, has_code, is_transient
from .._message import Receipt
from .._runtime import backoffs
from .._silence import Patience
from .._waiting import within
from ._destination import Destination


async def put(destination: Destination, arguments: bytes, repeatable_for: float) -> Receipt:
    return _named.receipt(await _Tries(destination, repeatable_for, may_create=True).call("publishNamed", _put.PUBLISHED, [arguments]))


async def cancel(destination: Destination, arguments: list[bytes]) -> bool:
    try:
        return bool(await _Tries(destination, math.inf, may_create=False).call("cancelNamed", _decode.BOOL, arguments))
    except Error as error:
        if has_code(error, ErrorCode.NOT_FOUND):
            return False
        raise


async def status(destination: Destination, arguments: list[bytes]) -> _job_status.JobStatus:
    return _job_status.public(await _Tries(destination, math.inf, may_create=False).call("getJobStatus", _job_status.STATUS, arguments))


class _Tries:
    """Once a try may have taken effect, another starts only within `repeatable_for` seconds of the first."""

    def __init__(self, destination: Destination, repeatable_for: float, *, may_create: bool) -> None:
        self._destination = destination
        self._may_create = may_create
        self._deadline = time.monotonic() + destination.retry_for
        self._patience = Patience(min(self._deadline, time.monotonic() + repeatable_for))
        self._progress = Progress()
        self._maybe_stored = False
        self._last_error: Error | None = None

    async def call(self, method: str, returns: _decode.Kind, arguments: list[bytes]) -> Any:
        tries = asyncio.ensure_future(self._repeat(method, returns, arguments))
        try:
            if not await within(self._destination.time_limit, tries):
                raise self._last_error or self._destination.publisher.timed_out()
        except Error as error:
            error.maybe_stored = self._maybe_stored or self._progress.maybe_stored
            raise
        return tries.result()

    async def _repeat(self, method: str, returns: _decode.Kind, arguments: list[bytes]) -> Any:
        pauses = backoffs()
        while True:
            try:
                return await self._destination.brokers.call(method, returns, *arguments, patience=self._patience, progress=self._progress)
            except Error as error:
                if self._may_create and has_code(error, ErrorCode.NOT_FOUND):
                    self._may_create = False
                    await self._destination.create()
                    continue
                self._last_error = error
                self._maybe_stored |= error.maybe_stored
                limit = self._patience.repeatable_until if self._maybe_stored else self._deadline
                pause = next(pauses)
                if not is_transient(error) or time.monotonic() + pause > limit:
                    raise
            await asyncio.sleep(pause)
