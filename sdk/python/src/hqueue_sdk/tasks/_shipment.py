"""Stores a list of jobs, with retries, until each has a receipt or an error.

An application's thread may make the first call. Anything but a prompt success is left to the I/O thread.
"""

import asyncio
import contextlib
import contextvars
import copy
import time
from collections.abc import Callable

from .. import _decode, _put, _runtime
from .._errors import Error, ErrorCode, UnsupportedError, has_code, is_transient
from .._message import Receipt
from .._silence import Patience
from ._calls import Batch, Call, Results, WithdrawnError, plan
from ._destination import Destination
from ._entry import Entry, wake_callers


def not_sent() -> Error:
    error = Error("the job was given up, because another one has failed")
    error.retryable = True
    return error


class Shipment:
    has_failed = False
    _is_started = False
    _should_lend = False
    _should_pause = False
    _can_combine = True
    """Whether the broker accepts several requests in one call."""

    def __init__(self, destination: Destination, on_done: Callable[["Shipment"], object], *, is_bulk: bool = False) -> None:
        self.entries: list[Entry] = []
        self._destination = destination
        self._on_done = on_done
        self._is_bulk = is_bulk
        """A chunk of `enqueue_many` stops at its first failure, and its jobs need no ids."""
        self._created = time.monotonic()
        self._numbering = [destination.take_numbering()]
        """This is empty once the numbering was given back, which must not happen twice."""
        self._calls: list[Call] = []
        """Those that have no results yet."""
        self._uncertain: dict[Entry, Batch] = {}
        """The jobs that may be stored, each with its request."""

    def send_here(self) -> None:
        """Starts on an application's thread. If a signal handler raises in here, the caller must call `recover`."""
        self._should_lend = True
        pending = self._pending()
        if not self._needs_lookup(pending):
            self._plan(pending)
            if len(self._calls) == 1 and (results := self._calls[0].send_here(self._destination.brokers)):
                self._apply(self._calls[0], results)
        if self._calls or self._pending():
            self.start_soon()
        else:
            self._finish()

    def start_soon(self) -> None:
        # A new context keeps the caller's variables from living on in the SDK's tasks.
        _runtime.loop().call_soon_threadsafe(self.start, context=contextvars.Context())

    def recover(self) -> None:
        """Continues for the other callers, wherever `send_here` was interrupted. Like `start`, this runs on the I/O thread."""
        if not self._is_started:
            self._abandon_calls()
            wake_callers(self.entries)
            self.start()

    def start(self) -> None:
        if self._is_started:
            return
        self._is_started = True
        self._patience = Patience(self._created + self._destination.retry_for)
        self._task = _runtime.spawn(self._run(), self._abort)
        self._timer = _runtime.loop().call_at(self._created + self._destination.time_limit, self._abort)

    async def _run(self) -> None:
        pauses = _runtime.backoffs()
        while True:
            await self._try()
            if not self._pending() or (self.has_failed and self._is_bulk):
                break
            if self._should_pause:
                self._should_pause = False
                pause = next(pauses)
                if time.monotonic() + pause >= self._patience.repeatable_until:
                    break
                await asyncio.sleep(pause)
        if self._should_lend:
            self._destination.brokers.lend()
        self._end(not_sent)

    async def _try(self) -> None:
        if not self._calls:
            unplaced = [entry for entry in self._pending() if entry not in self._uncertain or entry.is_rechecked]
            try:
                if self._needs_lookup(unplaced):
                    await self._destination.look_up(self._patience)
            except Error as error:
                self._retry_or_fail(self._pending(), error)
                return
            self._plan(self._pending())
        if len(self._calls) == 1:
            await self._send(self._calls[0])
        else:
            await asyncio.gather(*map(self._send, self._calls))

    def _pending(self) -> list[Entry]:
        return [entry for entry in self.entries if entry.outcome is None and not entry.is_withdrawn]

    def _needs_lookup(self, entries: list[Entry]) -> bool:
        for entry in entries:
            if entry.hash is not None and not entry.fields:
                return self._destination.needs_lookup(has_keys=True)
        return bool(entries) and self._destination.needs_lookup(has_keys=False)

    def _plan(self, entries: list[Entry]) -> None:
        self._calls = plan(self._destination, self._numbering[0], entries, self._uncertain) if entries else []
        if not self._can_combine:
            for call in self._calls:
                del call.batches[1:]

    async def _send(self, call: Call) -> None:
        try:
            async with contextlib.nullcontext() if call.loans else self._destination.permit(call.owner):
                with self._destination.waiting_for(call.owner):
                    results = await call.send(self._destination.brokers, self._patience)
        except WithdrawnError:
            results = []
        except Error as error:
            results = [error] * len(call.batches)
            if len(results) > 1 and (isinstance(error, UnsupportedError) or has_code(error, ErrorCode.TOO_LARGE)):
                self._can_combine = False
                results = []
        # Before Python 3.12, `asyncio.wait_for` can swallow the cancellation from `_abort`.
        if call in self._calls:
            self._apply(call, results)

    def _apply(self, call: Call, results: Results) -> None:
        """Without results, the jobs are planned again."""
        stored: list[Entry] = []
        for batch, result in zip(call.batches, results, strict=False):
            if isinstance(result, Error):
                self._on_error(batch, result)
            else:
                self._on_stored(batch, result)
                stored += batch.entries
        self._calls.remove(call)
        wake_callers(stored)

    def _on_stored(self, batch: Batch, result: _decode.Published) -> None:
        self._destination.note_count(result.partitions)
        if self._is_bulk:
            stored = Receipt(result.partition, None)
            for entry in batch.entries:
                entry.outcome = stored
            return
        is_duplicate = result.duplicate and batch.entries[0].is_idempotent
        for index, entry in enumerate(batch.entries):
            entry.outcome = Receipt(result.partition, result.ids[index].public() if result.ids else None, is_duplicate, result.handle)

    def _on_error(self, batch: Batch, error: Error) -> None:
        entries = batch.entries
        if error.maybe_stored:
            self._uncertain.update(dict.fromkeys(entries, batch))
        can_split = len(entries) > 1 and entries[0] not in self._uncertain
        may_be_misplaced = has_code(error, ErrorCode.INVALID) and not entries[0].is_idempotent
        if (may_be_misplaced or has_code(error, ErrorCode.NOT_FOUND)) and not entries[0].is_rechecked:
            # The queue may have been dropped, or created again with fewer partitions.
            self._destination.expire()
            for entry in entries:
                entry.is_rechecked = True
        elif can_split and has_code(error, ErrorCode.TOO_LARGE, ErrorCode.NO_SPACE, ErrorCode.INVALID):
            # Only the broker knows its limits. Halving finds the jobs that exceed them.
            for entry in entries:
                entry.batch_limit = len(entries) // 2
        else:
            if error.retryable:
                self._destination.avoid(batch.partition)
            self._retry_or_fail(entries, error)

    def _retry_or_fail(self, entries: list[Entry], error: Error) -> None:
        for entry in entries:
            entry.last_error = error
        if is_transient(error):
            self._should_pause = True
        else:
            self._fail(entries, error)

    def _fail(self, entries: list[Entry], default: Error) -> None:
        unfinished = [entry for entry in entries if entry.outcome is None]
        for entry in unfinished:
            cause = entry.last_error or default
            error = copy.copy(cause)
            error.__cause__ = cause.__cause__
            error.maybe_stored = entry in self._uncertain
            entry.outcome = error
        self.has_failed = True
        wake_callers(unfinished)

    def _abandon_calls(self) -> None:
        while self._calls:
            call = self._calls.pop()
            _put.abandon(self._destination.brokers.loans, call.loans)
            if call.maybe_stored:
                self._uncertain.update({entry: batch for batch in call.batches for entry in batch.entries})

    def _abort(self, error: Error | None = None) -> None:
        self._task.cancel()
        self._abandon_calls()
        self._end(lambda: error or self._destination.timed_out())

    def _end(self, default_error: Callable[[], Error]) -> None:
        if self._timer.cancelled():
            return
        self._timer.cancel()
        if pending := self._pending():
            self._fail(pending, default_error())
        self._finish()

    def _finish(self) -> None:
        if self._numbering:
            self._destination.numberings.append(self._numbering.pop())
        self._on_done(self)
