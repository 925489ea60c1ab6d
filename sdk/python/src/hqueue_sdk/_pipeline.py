"""Carries a producer's messages from the application's threads to the I/O thread, and their results back, without a lock.

Senders append to a queue. The I/O thread collects the messages from there, chooses their partitions and sorts them into batches.
"""

import contextvars
import functools
import os
import time
from collections import deque

from . import _exit, _runtime
from ._client import BaseQueue
from ._delivery import OVERHEAD_BYTES, UNASSIGNED, Batch, Delivery
from ._errors import ClosedError, Error, TimedOutError
from ._failures import Failures
from ._publish_call import Result
from ._publisher import Publisher
from ._routes import Routes
from ._threads import Action, run_logged
from ._waiting import Changes

_CALLBACK_SECONDS = 5
"""How long a flush waits for one callback, which may need a lock that the flushing thread holds."""

in_callback = contextvars.ContextVar("in_callback", default=False)


class Pipeline:
    """A producer's state in one process. Only `wake`, `watch` and the public attributes are for the application's threads."""

    def __init__(self, queue: BaseQueue, retry_for: float, partitions: int, producer: object) -> None:
        brokers = queue._brokers
        self.pid = os.getpid()
        self.inbox: deque[Delivery] = deque()
        self.used_bytes = 0
        """All threads change this without a lock. An update may get lost, so the I/O thread corrects it whenever the inbox is empty."""
        self.is_awake = False
        """Whether the I/O thread is going to look at the inbox."""
        self.routes = Routes(brokers, queue.name, partitions)
        self.failures = Failures(queue.name, queue._client._on_error)
        self.changes = Changes()
        self.stall_seconds = retry_for + 2 * brokers.timeout + 3 * len(brokers.addresses) * brokers.connect_timeout + _CALLBACK_SECONDS
        """The deadline of a wait without a timeout. Some message is stored or fails within this time."""
        self._publisher = Publisher(self.routes, retry_for, self._on_result)
        self._watchers: deque[tuple[Delivery, Action, bool]] = deque()
        self._producer = producer
        """Kept alive while it has work, so that closing the client finds it."""
        self._collected_bytes = 0
        self._is_recounting = False
        self._callbacks_posted = self._callbacks_run = 0

    def wake(self) -> None:
        _runtime.check_not_finalizing()
        try:
            self.is_awake = True
            _runtime.loop().post(self._collect)
        except BaseException:
            self.is_awake = False
            raise
        _exit.cover_sent_messages(self.pid)

    def watch(self, delivery: Delivery, action: Action, is_callback: bool) -> None:
        """Runs `action` when the delivery is done: a callback on the callback thread, and anything else on the I/O thread."""
        if self.pid != os.getpid():
            raise ClosedError("the message was sent before a fork, so only the parent process learns its result")
        self._watchers.append((delivery, action, is_callback))
        # A signal handler may have interrupted `wake`, so a caller that is about to wait cannot rely on the flag.
        if not (is_callback and self.is_awake):
            self.wake()

    def _collect(self) -> None:
        if self._is_recounting:
            return
        if self.inbox and self.routes.needs_recount:
            self._is_recounting = True
            _exit.work.producers.add(self._finish_at_exit)
            _runtime.spawn(self._recount(), self.abort)
            return
        try:
            self._empty_inbox()
            self._publisher.dispatch()
        except Exception as error:  # noqa: BLE001 - it fails the messages
            self.abort(_runtime.died(error))

    async def _recount(self) -> None:
        try:
            await self.routes.recount()
        finally:
            self._is_recounting = False
        self._collect()
        self.changes.notify()

    def _empty_inbox(self) -> None:
        self.is_awake = False
        # These watchers are counted first, so that their messages are among those that are sorted.
        watchers = len(self._watchers)
        if self.inbox:
            _exit.work.producers.add(self._finish_at_exit)
            self._sort_messages()
        for _ in range(watchers):
            delivery, action, is_callback = self._watchers.popleft()
            batch = delivery._batch
            (batch.callbacks if is_callback else batch.wakers).append(action)
            if batch.is_done:
                self._notify(batch, 0)

    def _sort_messages(self) -> None:
        """This is the hot path of the I/O thread."""
        take, count, total = self.inbox.popleft, self.routes.partitions, 0
        filling: dict[int | None, Batch] = {}
        for _ in range(len(self.inbox)):
            delivery = take()
            message, partition, hashed = delivery._message, delivery._partition, delivery._hash
            size = len(message) + OVERHEAD_BYTES
            if partition is None and hashed is not None:
                partition = hashed % count
            batch = filling.get(partition)
            if batch is None or batch.size + size > batch.capacity:
                batch = filling[partition] = self._publisher.batch_for(partition, size)
            delivery._index = len(batch.messages)
            delivery._batch = batch
            batch.messages.append(message)
            batch.senders.append(delivery._sender)
            delivery._message, delivery._sender = b"", None
            batch.size += size
            total += size
        self._collected_bytes += total

    def _on_result(self, batch: Batch, senders: list[object], result: Result) -> None:
        if isinstance(result, Error):
            self.failures.add(senders, result)
            batch.results += [result] * len(senders)
        else:
            batch.results += result.ids
        if not batch.messages:
            batch.is_done = True
            self._notify(batch, batch.size)
            self.changes.notify()

    def _notify(self, batch: Batch, size: int) -> None:
        """Frees `size` bytes of the buffer only after the callbacks, which bounds the number of callbacks that wait."""
        while batch.wakers:
            batch.wakers.pop()()
        callbacks, batch.callbacks = batch.callbacks, []
        if callbacks:
            self._callbacks_posted += len(callbacks)
            _runtime.process().callbacks.post(functools.partial(self._run_callbacks, callbacks, size))
        else:
            self._free(size)

    def _run_callbacks(self, callbacks: list[Action], size: int) -> None:
        """Runs on the callback thread."""
        in_callback.set(True)
        for callback in callbacks:
            run_logged(callback)
            self._callbacks_run += 1
        _runtime.call_soon(lambda: self._free(size))

    def _free(self, size: int) -> None:
        self._collected_bytes -= size
        self.used_bytes -= size
        self.recount_bytes()
        if self._collected_bytes == 0 and not self.inbox:
            self.routes.note_idle()
            _exit.work.producers.discard(self._finish_at_exit)
        self.changes.notify()

    def recount_bytes(self) -> int:
        if not self.inbox:
            self.used_bytes = self._collected_bytes
        return self.used_bytes

    def abort(self, error: Error) -> None:
        """Fails every message that has no result yet."""
        self._empty_inbox()
        self._publisher.abort(error)

    async def wait_for(self, condition: Action, timeout: float | None) -> bool:
        self._collect()
        return await self.changes.until(condition, timeout, self.stall_seconds if timeout is None else None)

    async def settle(self, timeout: float | None) -> bool:
        """Waits until every message sent so far has a result, and then for the callbacks. Returns False if results are missing."""
        started = time.monotonic()

        def left() -> float | None:
            return None if timeout is None else started + timeout - time.monotonic()

        def are_done() -> bool:
            while batches and batches[-1].is_done:
                batches.pop()
            return not batches

        last = self.inbox[-1] if self.inbox else None
        if not await self.wait_for(lambda: last is None or last._batch is not UNASSIGNED, timeout):
            return False
        batches = self._publisher.newest_batches()
        if not await self.wait_for(are_done, left()):
            return False
        posted, before = self._callbacks_posted, -1
        while not in_callback.get() and before < self._callbacks_run < posted:
            before, seconds = self._callbacks_run, left()
            seconds = _CALLBACK_SECONDS if seconds is None else min(seconds, _CALLBACK_SECONDS)
            await self.changes.until(lambda: self._callbacks_run >= posted, seconds)
        return True

    async def _finish_at_exit(self, timeout: float) -> None:
        if not await self.settle(timeout):
            self.abort(TimedOutError("the process is exiting with unsent messages"))
