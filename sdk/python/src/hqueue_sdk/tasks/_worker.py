"""Keeps subscribers running until it is stopped. They start on threads of their own, so that a stop never waits for a broker."""

import contextlib
import contextvars
import functools
import itertools
import queue
import threading
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from .._blocking import Queue, Subscriber
from .._errors import Error, HungError, is_refusal
from .._health import State
from .._message import Message
from .._policy import Policy
from .._push import NewContext
from .._registration import Options
from .._runtime import backoffs, block_on, call_soon
from .._scheduler import Scheduler
from .._signals import CHECK_SECONDS, stopping
from .._threads import logger
from ._hung_exit import limit_exit
from ._logs import logging_jobs
from ._sender import SUBSCRIBER, Sender
from ._slots import Slots

T = TypeVar("T")

_REPEAT_SECONDS = 30
"""How often a worker logs that it is still waiting, as a subscriber does."""
_STATE_ORDER = (State.STOPPING, State.STOPPED, State.REFUSED, State.CONNECTING, State.ACTIVE)
"""A worker has the first of these states that one of its subscribers has."""


class Stopped(Exception):
    """The worker was stopped while it was starting."""


@dataclass(frozen=True, kw_only=True, eq=False)
class Subscription:
    sender: Sender
    listener: Callable[[Message], None]
    tasks: dict[str, Policy]
    """Call `Worker.follow_tasks` after adding one."""
    scheduled_tasks: Collection[str]
    """The tasks for which the code declares a schedule in this queue."""
    concurrency: int | None
    drain_timeout: float
    options: Options | None
    is_replacement: bool = False
    """The process replaces another, so its options must not undo a later deployment."""
    scheduler: Scheduler | None = None
    """Replaces the client's, so that subscriptions with different clients can share their slots."""
    main: Subscriber | None = None
    """The worker sets this in the copy that it makes for each task with slots. That copy has no other task."""
    new_context: NewContext = contextvars.copy_context
    context_per_thread: bool = False
    """Jobs run in their thread's context instead of a new one."""
    on_hung: Callable[[Message], None] | None = None
    """Called on the I/O thread. With it, the caller decides when hung jobs end the worker, which does not wait for them."""
    on_attaching: Callable[[], None] = lambda: None
    """Called before each try to attach for the first time."""
    on_attached: Callable[[], None] = lambda: None
    refresh: Callable[[], None] = lambda: None
    """Called after each reconnection, and whenever `refresh_seconds` have passed."""
    refresh_seconds: Callable[[], float | None] = lambda: None

    def announcing(self, announce: Callable[[str], None]) -> Subscription:
        """Returns a copy that reports its queue and tasks when it is ready."""

        def on_attached() -> None:
            self.on_attached()
            names = ", ".join(sorted(self.tasks)) or "none"
            announce(f"Running the tasks of queue {self.sender.name}\n  Tasks: {names}")

        return replace(self, on_attached=on_attached)

    def logging_jobs(self) -> Subscription:
        """Returns a copy that logs a line for each job."""
        return replace(self, listener=logging_jobs(self.sender.name, self.listener))

    def subscriber(self, jobs: Queue) -> Subscriber:
        subscriber = Subscriber(
            jobs,
            SUBSCRIBER,
            self.listener,
            start="earliest",
            concurrency=self.concurrency,
            drain_timeout=self.drain_timeout,
            options={"ordering": "key", **(self.options or {})},
        )
        subscriber._registration.tasks = self.tasks
        subscriber._registration.scheduled_tasks = self.scheduled_tasks
        subscriber._registration.is_replacement = self.is_replacement
        subscriber._new_job_context = (lambda: None) if self.context_per_thread else self.new_context
        if self.main is not None:
            [(name, policy)] = self.tasks.items()
            assert policy.slots is not None
            subscriber._registration.accompany(self.main._registration, policy.slots)
            subscriber._health.accompany(self.main._health, name)
        if self.scheduler is not None:
            subscriber._use_scheduler(self.scheduler)
        if self.on_hung is not None:
            subscriber._report_hung_jobs(self.on_hung)
        return subscriber


class Worker:
    """Runs once."""

    def __init__(self) -> None:
        self.is_started = False
        self.is_retiring = False
        self.kept_schedules: dict[str, str] = {}
        """The digest of what the worker command has last declared under each name. This process replaces a schedule only if its own differs."""
        self.on_declared: Callable[[dict[str, str]], None] = lambda _: None
        self.slots = Slots()
        self._is_hung = False
        self._ends: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()
        """The first item ends the worker. Unlike an event, this queue can be used from a signal handler."""
        self._stopped = threading.Event()
        self._attached: dict[Subscription, Subscriber] = {}
        """A subscriber can run jobs before it is here, and is in `slots` by then."""
        self._separate: dict[tuple[Subscription, str], Subscription] = {}
        """The subscription of each task with slots, by its main subscription and its name."""
        self._task_schedulers: dict[Policy, Scheduler] = {}
        """Slots are per process, so a Django task has the same ones in all queues."""
        self._drained = itertools.count(1)

    @property
    def state(self) -> State:
        states = [each.state for each in self._attached.copy().values()]
        if states and len(states) == self.slots.attachment_count:
            return min(states, key=_STATE_ORDER.index)
        return State.CONNECTING if self.is_started else State.STOPPED

    def stop(self) -> None:
        self._ends.put(None)

    def retire(self) -> None:
        """Takes no further jobs, and ends `run` when the running ones have finished or are hung. Call it on the I/O thread."""
        self.is_retiring = True
        for subscriber in self.slots.subscribers:
            if self._is_hung:
                subscriber._report_hung_jobs(lambda _: None)
            subscriber._retire()

    def retire_as_hung(self) -> None:
        """Like `retire`, but `run` then raises `HungError`."""
        self._is_hung = True
        self.retire()

    def run(self, subscriptions: Sequence[Subscription]) -> None:
        self.is_started = True
        self.slots.subscription_count = len(subscriptions)
        with stopping(self.stop, at_hangup=True):
            try:
                for each in subscriptions:
                    self._spawn("worker", self._serve, each)
                error = self._wait_for_end()
            finally:
                self._stopped.set()
                opened = self.slots.subscribers
                for subscriber in opened:
                    subscriber.stop()
            for subscriber in opened:
                subscriber.close()
            for scheduler in self._task_schedulers.copy().values():
                scheduler.close()
        if self._is_hung:
            limit_exit(self.slots.has_jobs)
            raise HungError("the worker has stopped, because jobs were given up and have not returned: restart the process") from error
        if error is not None:
            raise error

    def _wait_for_end(self) -> BaseException | None:
        while True:
            with contextlib.suppress(queue.Empty):
                return self._ends.get(timeout=CHECK_SECONDS)

    def follow_tasks(self) -> None:
        """Tells the brokers about the tasks that were added since the start."""
        for subscription, subscriber in self._attached.copy().items():
            call_soon(subscriber._streams.follow_tasks)
            if self._unattached_tasks(subscription):
                self._spawn("attach", self._attach_separate_tasks, subscription)

    def check_running(self) -> None:
        if self._stopped.is_set():
            raise Stopped

    def retrying(self, sender: Sender, call: Callable[[], T]) -> T:
        """Repeats a call until it succeeds, fails permanently, or the worker is stopped."""
        pauses = backoffs()
        quiet_until = 0.0
        while True:
            self.check_running()
            try:
                return call()
            except Error as error:
                self.check_running()
                if is_refusal(error):
                    raise
                if time.monotonic() >= quiet_until:
                    quiet_until = time.monotonic() + _REPEAT_SECONDS
                    logger.warning("the worker of queue %r is waiting for the broker: %s", sender.name, error)
            self._stopped.wait(next(pauses))

    def _spawn(self, role: str, work: Callable[[Subscription], None], subscription: Subscription) -> None:
        """Starts a thread whose failure ends the worker."""

        def run() -> None:
            try:
                work(subscription)
            except BaseException as error:  # noqa: BLE001 - `run` raises it, unless it has already been stopped
                self._ends.put(error)

        threading.Thread(target=run, name=f"hqueue-{role}-{subscription.sender.name}", daemon=True).start()

    def _serve(self, subscription: Subscription) -> None:
        self._attach(subscription)
        self._attach_separate_tasks(subscription)
        logger.info("the worker of queue %r is ready", subscription.sender.name)
        self._spawn("watch", self._watch, subscription)
        self._wait_for_drain(subscription)

    def _attach(self, subscription: Subscription) -> None:
        def attach(jobs: Queue) -> Subscriber:
            subscription.on_attaching()
            self.check_running()
            subscriber = subscription.subscriber(jobs)
            if subscription.on_hung is None:
                subscriber._dispatcher.member.on_blocked = self.retire_as_hung
            subscriber._prepare()
            block_on(self._open(subscription, subscriber))
            return subscriber

        sender = subscription.sender
        subscriber = self.retrying(sender, functools.partial(sender.with_queue, attach))
        self._attached[subscription] = subscriber
        self.check_running()
        if self.is_retiring:
            call_soon(self.retire)
        call_soon(subscriber._streams.follow_tasks)

    def _unattached_tasks(self, subscription: Subscription) -> dict[str, Policy]:
        """Returns the tasks with slots that still need an attachment. In a forked child, the main subscriber is stopped."""
        main = self._attached[subscription]
        if main.state in (State.STOPPING, State.STOPPED):
            return {}
        return {name: policy for name, policy in main._registration.separate_tasks().items() if (subscription, name) not in self._separate}

    def _attach_separate_tasks(self, subscription: Subscription) -> None:
        """This follows the main attachment, which each of these accompanies."""
        for name, policy in self._unattached_tasks(subscription).items():
            scheduler = self._task_schedulers.setdefault(policy, Scheduler(policy.slots))
            separate = replace(subscription, tasks={name: policy}, scheduler=scheduler, main=self._attached[subscription])
            # After `follow_tasks`, two threads can get here for the same task.
            if self._separate.setdefault((subscription, name), separate) is separate:
                self._attach(separate)
                self._spawn("slots", self._wait_for_drain, separate)

    def _wait_for_drain(self, subscription: Subscription) -> None:
        self._attached[subscription].run()
        if next(self._drained) == self.slots.subscription_count + len(self._separate) or not self.is_retiring:
            self.stop()

    async def _open(self, subscription: Subscription, subscriber: Subscriber) -> None:
        """Stopping a subscriber has no effect before it opens. On the I/O thread, no stop can come between the check and that."""
        self.slots.add(subscription, subscriber)
        if self._stopped.is_set():
            subscriber._release()
            raise Stopped
        await subscriber._open()

    def _watch(self, subscription: Subscription) -> None:
        subscription.on_attached()
        subscriber = self._attached[subscription]
        seen = 1
        while latest := block_on(subscriber._reattached(seen, subscription.refresh_seconds())):
            seen = latest
            subscription.refresh()
