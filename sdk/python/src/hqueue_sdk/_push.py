"""Runs a listener over one push, and keeps the order when pushes are abandoned. sdk/protocol.md has the rules."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import math
import struct
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from . import _decode, _encode, _finished, _job, _reason, _runtime, _sentry, _trace
from ._encode import I32, I64, STOP
from ._errors import Busy, FailedAt, Reject
from ._fields import (
    PUSH_RESULT_CONSUMED,
    PUSH_RESULT_FAILURE,
    PUSH_RESULT_KEPT,
    PUSH_RESULT_PUSH_ID,
    PUSH_RESULT_REASON,
    PUSH_RESULT_RETRY_AFTER_MS,
    PUSH_RESULT_SUCCEEDED_TO,
    PUSH_RESULT_TRACE,
)
from ._lease import Lease
from ._message import KEY_HEADER, Message, MessageId
from ._threads import logger, run_logged

_FAILED, _BUSY, _REJECTED = 1, 2, 3
_MAX_REASON_BYTES = 1024
_HUNG_RETRY_MS = 1000
"""A new process needs about this long to start."""
_REMEMBER_SECONDS = 600
_MAX_REMEMBERED = 100_000
"""Per partition. A message that is not remembered is merely repeated."""
_PROGRESS_SECONDS = 0.001
"""Jobs that are quicker than this share a result, which would otherwise cost more than they do."""
_MAX_UNINDEXED = 32
"""Up to this many pushes of a partition, comparing a new one with each costs less than an index of their messages."""
_pack_result_head = struct.Struct(">bhqbhi").pack

Listener = Callable[[Any], object]
NewContext = Callable[[], contextvars.Context | None]
"""Called on a job's thread for the context in which it runs. None stands for the thread's own."""


class AcknowledgedFailure(Exception):
    """Consumes a worker's message, but has the broker count and list its job as failed."""

    def __init__(self, reason: str, trace: str | None = None) -> None:
        super().__init__(reason)
        self.trace = _trace.shortened(trace) if trace else None


class GiveBack(Exception):
    """Returns a worker's message and the rest of its push to the broker, as not started."""


class Push:
    _stack_trace: str | None = None
    """A default of the class, so that a push that succeeds spends nothing on it."""
    _is_failure_located = True
    """False if a batch has failed without saying at which message."""
    _is_failure_acknowledged = False
    """The failure is that of the last consumed message."""
    on_progress: Callable[[Push], None] | None = None
    """Called on the listener's thread when a partial result is due."""

    def __init__(self, pushed: _decode.Pushed, is_batch: bool, runs_tasks: bool = False, new_context: NewContext | None = None) -> None:
        self.id = pushed.id
        self.partition = pushed.partition
        self.epoch = pushed.epoch
        """0 if the broker has not asked for its results to be remembered."""
        self.messages = pushed.messages
        self.consumed = 0
        self.reported = 0
        """How many of the consumed messages an earlier result has acknowledged."""
        self.end = len(self.messages)
        """The messages from here on were given back."""
        self.since = time.monotonic()
        """When it arrived, and later when it got a thread."""
        self.job = _job.Job()
        self.job._is_last_attempt = pushed.is_last_attempt
        self.lease: Lease
        """That of its stream. The dispatcher sets it."""
        self.is_slow = False
        self.is_given_back = False
        self.is_given_up = False
        """It was abandoned while a worker ran it, and that has been logged."""
        self.must_stop = False
        """Set from the I/O thread: start no further message."""
        self._ordering = pushed.ordering
        self._keys: set[bytes | MessageId] = set()
        self._hung_attempts: dict[MessageId, int] | None = None
        """Once it is hung: the message that it still holds up, if any, and the attempt of this run."""
        self._is_batch = is_batch
        self._runs_tasks = runs_tasks
        self._new_context = new_context
        self._unstarted: deque[Message]
        self._retry_after_ms: int | None = None
        self._failure = _BUSY
        self._reason = "the consumer is stopping"
        if self.messages:
            self.messages[0].attempt = pushed.attempt
        if pushed.is_last_attempt:
            for message in self.messages:
                message.is_last_attempt = True
        if pushed.may_have_run is not False:
            for message in self.messages:
                message.may_have_run = True

    def abandon(self) -> None:
        self.job.is_abandoned = self.must_stop = True
        if self.job._on_abandoned is not None:
            self.job._on_abandoned()

    def decline(self, reason: str, failure: int = _BUSY) -> None:
        self._reason = reason
        self._failure = failure
        if failure == _FAILED and self.job._is_last_attempt:
            message = self.current()
            text = "task %s has failed for good: %r: %s (job %s)"
            _runtime.post_log(functools.partial(_sentry.report_final_failure, message, text, message.topic, message, reason, message.job_id))

    def defer(self, reason: str, milliseconds: int) -> None:
        self.decline(reason)
        self._retry_after_ms = milliseconds

    def current(self) -> Message:
        """Returns the message that its listener is running, or the first of a batch."""
        return self.messages[min(self.consumed, self.end - 1)]

    def note_hung(self) -> None:
        """From now on it holds up only its running message. A batch of several holds up none, so that the broker can split it."""
        message = self.current()
        self._hung_attempts = {} if self._is_batch and len(self.messages) > 1 else {message.id: message.attempt}

    def held(self) -> Sequence[Message]:
        """Returns the messages that the next result is about."""
        return self.messages[self.reported : self.end]

    def prepare(self) -> None:
        """Lines up the messages after the first. The listener takes them from the left and the I/O thread from the right, without a lock."""
        self._unstarted = deque(() if self._is_batch else self.messages[self.consumed + 1 :])

    def drop_unstarted(self) -> None:
        self._keys = set()
        with contextlib.suppress(IndexError):
            while True:
                self._unstarted.pop()
                self.end -= 1

    def split(self, recent: _finished.Recent) -> bytes | None:
        """Keeps only the running message. Returns the TPushResult that says so, unless nothing changes."""
        self.is_slow = True
        if self._is_batch or self.end - self.reported == 1:
            return None
        self.drop_unstarted()
        return self._report_up_to(self.end - 1, recent)

    def progress(self, recent: _finished.Recent) -> bytes | None:
        """Returns a TPushResult that keeps all unfinished messages, unless nothing changes or the last result is about to follow."""
        # The listener is still counting, so this is read only once.
        consumed = self.consumed
        return self._report_up_to(consumed, recent) if self.reported < consumed < self.end and not self._is_failure_acknowledged else None

    def _report_up_to(self, index: int, recent: _finished.Recent) -> bytes:
        messages = self.messages[self.reported : index]
        if messages and self.epoch:
            self._remember_consumed(messages, recent, time.monotonic())
        self.reported = index
        # The broker may now push the keys of those messages again, which must not count as a conflict.
        self._keys = set()
        head = _pack_result_head(I64, PUSH_RESULT_PUSH_ID, self.id, I32, PUSH_RESULT_CONSUMED, len(messages))
        kept = _encode.number(PUSH_RESULT_KEPT, I32, self.end - index)
        return head + kept + _encode.message_id(PUSH_RESULT_SUCCEEDED_TO, self.job._succeeded_to) + STOP

    def _remember_consumed(self, messages: Sequence[Message], results: _finished.Recent | _finished.Unconfirmed, now: float) -> None:
        if self.job._succeeded_to is not None and (confirmed := [each for each in messages if self.job._has_confirmed(each.id)]):
            results.add(_finished.succeeded(now, self.partition, self.epoch, confirmed))
            messages = messages[len(confirmed) :]
        if messages:
            results.add(_finished.consumed(now, self.partition, self.epoch, messages))

    def remember_result(self, results: _finished.Recent | _finished.Unconfirmed, now: float) -> None:
        """Adds what `result` says. A batch's failure without an index is left out, because its first message may be innocent."""
        if not self.epoch or self.job.is_abandoned:
            return
        self._remember_consumed(self.messages[self.reported : self.consumed], results, now)
        if self._failure != _BUSY and self._is_failure_located and not self._is_failure_acknowledged and self.consumed < self.end:
            results.add(_finished.failed(now, self.partition, self.epoch, self.messages[self.consumed], self._failure, self._reason))

    def run(self, listener: Listener) -> None:
        try:
            if self._new_context is not None:
                self._run_jobs(listener, self._new_context)
                return
            for argument in self._arguments():
                result = listener(argument)
                if result is not None and inspect.isawaitable(result):
                    raise TypeError("the listener returned an awaitable: use hqueue_sdk.aio")
        except BaseException as error:  # noqa: BLE001 - even SystemExit must not end the thread or leave the push unanswered
            self._fail(error)

    def _run_jobs(self, listener: Listener, new_context: NewContext) -> None:
        for _ in self._arguments():
            message = self.messages[self.consumed]
            context = new_context()
            has_succeeded = self._run_job(listener, message) if context is None else context.run(self._run_job, listener, message)
            if not has_succeeded:
                return

    def _run_job(self, listener: Listener, message: Message) -> bool:
        """Returns whether it has succeeded. A failure is reported here, where log filters and Sentry see what the job has set."""
        with _sentry.job_scope(message):
            try:
                listener(message)
            except BaseException as error:  # noqa: BLE001 - as in `run`
                self._fail(error)
                return False
        return True

    async def run_async(self, listener: Listener) -> None:
        try:
            for argument in self._arguments():
                result = listener(argument)
                if inspect.isawaitable(result):
                    await result
        except BaseException as error:
            if not (self.is_given_up and isinstance(error, asyncio.CancelledError)):
                self._fail(error)
            if not isinstance(error, Exception):
                raise

    def _arguments(self) -> Iterator[Message | list[Message]]:
        """What to call the listener with. Asking for the next argument acknowledges the previous one."""
        _job.running.set(self.job)
        # The lease is checked here, because this thread may wake from a freeze before the I/O thread does.
        lease = self.lease
        now = time.monotonic
        if not self._is_batch:
            message, unstarted = self.messages[self.consumed], self._unstarted
            report_at = now() + _PROGRESS_SECONDS if unstarted and self.on_progress else math.inf
            while not self.must_stop:
                moment = now()
                if moment > report_at and self.on_progress:
                    self.on_progress(self)
                    # Waking the I/O thread lets other threads run, so the checks are repeated.
                    report_at = now() + _PROGRESS_SECONDS
                    continue
                if moment > lease.expires:
                    self.is_given_back = True
                    return
                yield message
                self.consumed += 1
                try:
                    message = unstarted.popleft()
                except IndexError:
                    return
        elif now() > lease.expires:
            self.is_given_back = True
        elif not self.must_stop:
            yield list(self.messages[self.consumed :])
            self.consumed = len(self.messages)

    def _fail(self, error: BaseException) -> None:
        if isinstance(error, AcknowledgedFailure):
            self._acknowledge_failure(error)
            return
        if isinstance(error, GiveBack):
            self.is_given_back = True
            return
        raised = error
        remaining = len(self.messages) - self.consumed
        is_located = not self._is_batch or remaining == 1
        if self._is_batch and isinstance(error, FailedAt) and isinstance(error.index, int) and 0 <= error.index < remaining:
            self.consumed += error.index
            error, is_located = error.error, True
        self._is_failure_located = is_located
        if isinstance(error, Busy):
            self._failure, self._reason, self._retry_after_ms = _BUSY, _reason.message_of(error), error._retry_after_ms
            return
        # The error inside a `FailedAt` has no stack of its own unless it was raised.
        self._stack_trace = _trace.of(error if getattr(error, "__traceback__", None) else raised)
        # A batch that is rejected without an index fails instead, so that no innocent message becomes a dead letter.
        if isinstance(error, Reject) and is_located:
            self._failure = _REJECTED
            self._reason = _reason.of_rejection(error, raised)
        else:
            self._failure = _FAILED
            self._reason = _reason.of(error, raised)
        run_logged(functools.partial(self._log_failure, error))

    def _acknowledge_failure(self, failure: AcknowledgedFailure) -> None:
        # This comes first, so that the I/O thread cannot report the message as mere progress.
        self._is_failure_acknowledged = True
        self.consumed += 1
        self._reason = str(failure)
        self._stack_trace = failure.trace
        self._failure = _FAILED

    def _log_failure(self, error: BaseException) -> None:
        message = self.messages[self.consumed]
        is_final = self._failure == _REJECTED or self.job._is_last_attempt
        # The broker ignores the result of a job that it has given up.
        if self._runs_tasks and is_final and not self.job.is_abandoned:
            _sentry.report_final_failure(message, "task %s has failed for good: %r (job %s)", message.topic, message, message.job_id, error=error)
        elif self._failure == _FAILED:
            logger.warning("the listener failed on %r (job %s)", message, message.job_id, exc_info=error)

    def result(self) -> bytes:
        """The encoded TPushResult."""
        consumed = self.consumed
        fields = _pack_result_head(I64, PUSH_RESULT_PUSH_ID, self.id, I32, PUSH_RESULT_CONSUMED, consumed - self.reported)
        if self.job._succeeded_to is not None:
            fields += _encode.message_id(PUSH_RESULT_SUCCEEDED_TO, self.job._succeeded_to)
        if self.is_given_back or self._is_failure_acknowledged:
            fields += _encode.number(PUSH_RESULT_KEPT, I32, 0)
        if self._is_failure_acknowledged or (consumed < self.end and not self.is_given_back):
            reason = _reason.shortened(self._reason, _MAX_REASON_BYTES)
            fields += (
                _encode.number(PUSH_RESULT_FAILURE, I32, self._failure)
                + _encode.string(PUSH_RESULT_REASON, reason or None)
                + _encode.number(PUSH_RESULT_RETRY_AFTER_MS, I64, self._retry_after_ms)
                + _encode.string(PUSH_RESULT_TRACE, self._stack_trace)
            )
        return fields + STOP

    def retries_hung(self, other: Push) -> bool:
        """Returns whether `other` is hung, and this push is a later attempt at its message."""
        first = self.messages[0]
        return other._hung_attempts is not None and first.attempt > other._hung_attempts.get(first.id, first.attempt)

    def conflicts_with(self, other: Push) -> bool:
        if other._hung_attempts is not None:
            return any(each.id in other._hung_attempts for each in self.messages)
        if self._ordering not in ("key", "none") or self._ordering != other._ordering:
            return True
        return not self._ordered_by().isdisjoint(other._ordered_by())

    def _ordered_by(self) -> set[bytes | MessageId]:
        # Before Python 3.12, `functools.cached_property` takes a lock that a forked child could inherit while it is held.
        if not self._keys:
            self._keys = {each.headers.get(KEY_HEADER, b"") if self._ordering == "key" else each.id for each in self.held()}
        return self._keys


class _Remembered(NamedTuple):
    epoch: int
    until: float
    has_succeeded: bool


class _Index:
    """Finds the few of a partition's many pushes with which a new one can conflict."""

    def __init__(self, pushes: set[Push]) -> None:
        self._by_ordering: defaultdict[str, dict[bytes | MessageId, set[Push]]] = defaultdict(dict)
        self._keys: dict[Push, set[bytes | MessageId]] = {}
        """A push stays listed under the messages that it has since finished or given back."""
        for push in pushes:
            self.add(push)

    def add(self, push: Push) -> None:
        self._keys[push] = push._ordered_by()
        for key in self._keys[push]:
            self._by_ordering[push._ordering].setdefault(key, set()).add(push)

    def remove(self, push: Push) -> None:
        by_key = self._by_ordering[push._ordering]
        for key in self._keys.pop(push):
            by_key[key].remove(push)
            if not by_key[key]:
                del by_key[key]

    def rivals_of(self, push: Push) -> set[Push]:
        found: set[Push] = set()
        for ordering, by_key in self._by_ordering.items():
            is_parallel = ordering == push._ordering and ordering in ("key", "none")
            for key in push._ordered_by() if is_parallel else by_key:
                found.update(by_key.get(key, ()))
        return found


class Ledger:
    """A subscriber's unfinished pushes, and the messages that its abandoned pushes have consumed."""

    def __init__(self) -> None:
        self.unfinished: dict[int, set[Push]] = {}
        self._indexes: dict[int, _Index] = {}
        self._consumed: defaultdict[int, dict[MessageId, _Remembered]] = defaultdict(dict)

    def admit(self, push: Push, is_replaceable: bool) -> bool:
        """Returns whether the push needs the listener. Otherwise its result is ready.

        If a hung job makes a new process take this one's place, its retry waits for that process and keeps its attempts.
        """
        if not push.messages:
            return False
        index = self._indexes.get(push.partition)
        others = index.rivals_of(push) if index else self.unfinished.get(push.partition, ())
        if others and any(push.retries_hung(other) for other in others):
            reason = "an earlier run of this job was given up and has not returned"
            if is_replaceable:
                push.defer(reason, _HUNG_RETRY_MS)
            else:
                push.decline(reason, _FAILED)
            return False
        if others and any(push.conflicts_with(other) for other in others):
            push.decline("the listener is still handling an earlier push")
            return False
        if self._consumed.get(push.partition):
            self._skip_consumed(push)
        if push.consumed == len(push.messages):
            return False
        self.unfinished.setdefault(push.partition, set()).add(push)
        if index:
            index.add(push)
        elif len(others) > _MAX_UNINDEXED:
            self._indexes[push.partition] = _Index(self.unfinished[push.partition])
        return True

    def _skip_consumed(self, push: Push) -> None:
        remembered, now = self._consumed[push.partition], time.monotonic()
        for message in push.messages:
            first = message.id
            found = remembered.pop(first, None)
            if found is None or found.until <= now or found.epoch != push.epoch:
                self._consumed[push.partition] = {each: entry for each, entry in remembered.items() if each < first and entry.until > now}
                return
            push.job._note_consumed(first, found.has_succeeded)
            push.consumed += 1

    def finish(self, push: Push) -> None:
        self.unfinished[push.partition].remove(push)
        if index := self._indexes.get(push.partition):
            index.remove(push)
            if len(self.unfinished[push.partition]) < _MAX_UNINDEXED // 2:
                del self._indexes[push.partition]
        if not self.unfinished[push.partition]:
            del self.unfinished[push.partition]
        if push.job.is_abandoned and push.consumed > push.reported:
            now = time.monotonic()
            kept = {each: entry for each, entry in self._consumed[push.partition].items() if entry.until > now}
            count = min(push.consumed - push.reported, _MAX_REMEMBERED - len(kept))
            until = now + _REMEMBER_SECONDS
            added = {each.id: _Remembered(push.epoch, until, push.job._has_confirmed(each.id)) for each in push.held()[:count]}
            self._consumed[push.partition] = kept | added
