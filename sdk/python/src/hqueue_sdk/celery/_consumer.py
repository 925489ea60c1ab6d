"""Consumes the tasks of one queue. For each, a listener of the SDK waits until Celery has acknowledged or rejected it.

    listener --> queued --Celery's loop--> delivered --ack or reject--> the listener returns or raises
                   |                           |
                   +-- cancel: Busy            +-- close: Busy
                   +-- abandoned: Busy         +-- abandoned before it starts: Busy (see `_gate`)

Whoever removes a task from `queued` or `delivered` owns it. There is no lock, because Celery also cancels from a signal handler.
"""

import functools
import uuid
from collections.abc import Callable, Mapping
from typing import Any

from celery.worker import state

from .. import _runtime
from .._blocking import Queue, Subscriber, _open
from .._errors import Busy, Error, Reject
from .._health import State
from .._job import current_job
from .._message import Message
from .._policy import Policy
from .._push import GiveBack
from .._registration import MAX_CONNECTIONS
from .._scheduler import Scheduler
from .._threads import Waiter
from ..tasks._request import NO_KEY
from . import _envelope, _tombstones
from ._inbox import Inbox

SUBSCRIBER = "celery"
_OPTIONS = {"ordering": "key", "max-run-time": "7d"}
"""That is the longest run time. Celery has its own time limits, and would not stop a task that the broker has given up."""
_LOOKUP_PAUSE_SECONDS = 5
_EARLY_SECONDS = 1
"""A task may wait this long for its `eta` in a slot, so that ordinary differences between clocks cost no second delivery."""


class _Held:
    """A task whose listener is waiting."""

    def __init__(self, message: Message, revoked_id: str | None) -> None:
        self.message = message
        self.revoked_id = revoked_id
        self.job = current_job()
        self.has_succeeded = False
        self._waiter = Waiter()
        self._failure: Exception | None = None

    def settle(self, failure: Exception | None) -> None:
        self._failure = failure
        self._waiter.wake()

    def give_back(self) -> None:
        self.settle(Busy("the Celery worker has stopped consuming", retry_after=0))

    def wait(self) -> None:
        self._waiter.wait()
        if self._failure is not None:
            raise self._failure
        self.job._note_consumed(self.message.id, self.has_succeeded)


def _has_key(message: Message) -> bool:
    return bool(message.key and not message.key.startswith(NO_KEY))


def _give_back(tasks: dict[str, _Held]) -> None:
    for tag in list(tasks):
        if held := tasks.pop(tag, None):
            held.give_back()


class Consumer:
    def __init__(self, inbox: Inbox, channel: Any, callback: Callable[[Any], object], no_ack: bool, tasks: Mapping[str, Any] | None) -> None:
        self._inbox = inbox
        self._channel = channel
        self._callback = callback
        self._no_ack = no_ack
        self._tasks = tasks
        self._queued: dict[str, _Held] = {}
        self._delivered: dict[str, _Held] = {}
        self._is_cancelled = False
        self._subscribers: list[Subscriber] = []
        self._slots = 0

    @property
    def is_finished(self) -> bool:
        return self._is_cancelled and all(each.state is State.STOPPED for each in self._subscribers) and not self._delivered

    def attach(self, queue: Queue, scheduler: Scheduler, slots: int) -> None:
        self._queue = queue
        self.grow(scheduler, slots)

    def grow(self, scheduler: Scheduler, slots: int) -> None:
        """A subscriber's slots are fixed and limited, so further slots need further subscribers."""
        while self._slots < slots and not self._is_cancelled:
            added = min(slots - self._slots, MAX_CONNECTIONS)
            self._add_subscriber(scheduler, added)
            self._slots += added

    def _add_subscriber(self, scheduler: Scheduler, slots: int) -> None:
        subscriber = Subscriber(self._queue, SUBSCRIBER, self._listen, start="earliest", concurrency=slots, options=_OPTIONS)
        if self._tasks is not None:
            subscriber._registration.tasks = dict.fromkeys([*self._tasks, _envelope.UNNAMED], Policy())
        subscriber._use_scheduler(scheduler)
        self._subscribers.append(subscriber)
        _open(subscriber)
        _runtime.call_soon(lambda: _runtime.spawn(self._watch(subscriber)))

    def settle(self, tag: str, failure: Exception | None, has_succeeded: bool) -> None:
        if held := self._delivered.pop(tag, None):
            held.has_succeeded = has_succeeded
            held.settle(failure)

    def cancel(self) -> None:
        """Takes no further tasks, but keeps the delivered ones without a deadline, as a warm shutdown does."""
        if not self._is_cancelled:
            for subscriber in self._subscribers:
                _runtime.call_soon(subscriber._retire)
        self._is_cancelled = True
        _give_back(self._queued)

    def close(self) -> None:
        """Waits until the broker has the results. Only now is it certain that the pool will not start the remaining tasks."""
        self.cancel()
        _give_back(self._delivered)
        for subscriber in self._subscribers:
            subscriber.close()

    async def _watch(self, subscriber: Subscriber) -> None:
        try:
            await subscriber._run()
        except Error as error:
            self._inbox.fail(error)

    def _listen(self, message: Message) -> None:
        task = (self._tasks or {}).get(message.topic)
        if task is not None and (task.acks_late or _has_key(message)) and not current_job()._can_confirm:
            # A result can confirm only the first jobs of a push, so this one has to begin another.
            raise GiveBack
        tag = str(uuid.uuid4())
        held = _Held(message, self._revoked_id(message))
        self._queued[tag] = held
        held.job._on_abandoned = functools.partial(self._unqueue, tag)
        if self._is_cancelled or held.job.is_abandoned:
            self._unqueue(tag)
        else:
            self._inbox.put(functools.partial(self._deliver, tag))
        held.wait()

    def _unqueue(self, tag: str) -> None:
        if held := self._queued.pop(tag, None):
            held.give_back()

    def _revoked_id(self, message: Message) -> str | None:
        control = self._channel.tombstones
        try:
            return None if control is None else _tombstones.revoked_id(control, message)
        except Error as error:
            raise Busy(f"cannot check whether the task was revoked: {error}", retry_after=_LOOKUP_PAUSE_SECONDS) from error

    def _deliver(self, tag: str) -> bool:
        held = self._queued.pop(tag, None)
        if held is None:
            return False
        if held.job.is_abandoned:
            held.give_back()
            return False
        try:
            received = _envelope.decode(held.message, self._channel, tag, held.message.may_have_run)
            self._check_due(held, received)
        except (Busy, Reject) as error:
            held.settle(error)
            return False
        if _has_key(held.message):
            self._channel.unsettled.keyed.add(tag)
        if held.revoked_id is not None:
            state.revoked.add(held.revoked_id)
        if self._no_ack:
            held.settle(None)
        else:
            self._delivered[tag] = held
            self._channel.unsettled.jobs[tag] = held.job
        try:
            self._callback(received)
        except Exception as error:
            is_reported = tag in self._delivered
            self._channel.settle(tag, error)
            # Raising ends a worker, even if only its result backend has failed to record an expired task.
            if self._tasks is None or not is_reported or isinstance(error, MemoryError):
                raise
        return True

    def _check_due(self, held: _Held, received: Any) -> None:
        """A broker whose clock is ahead releases a task early. Celery would keep it in a slot until its `eta`."""
        if self._tasks is None or held.revoked_id is not None:
            return
        seconds = _envelope.seconds_until_due(held.message, received.headers)
        if seconds > _EARLY_SECONDS:
            raise Busy("the task's eta has not come yet by the worker's clock", retry_after=seconds)
