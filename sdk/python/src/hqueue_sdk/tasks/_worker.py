"""Keeps subscribers running until it is stopped. They start on threads of their own, so that a stop never waits for a broker."""

import contextlib
import contextvars
import functools
import itertools
import queue
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from .._blocking import Queue, Subscriber
from .._errors import Error, is_refusal
from .._health import State
from .._message import Message
from .._policy import Policy
from .._registration import Options
from .._runtime import backoffs, block_on, call_soon
from .._scheduler import Scheduler
from .._signals import CHECK_SECONDS, stopping
from .._threads import logger
from ._logs import logging_jobs
from ._sender import SUBSCRIBER, Sender
from ._slots import Slots

T = TypeVar("T")

_REPEAT_SECONDS = 30
"""How often a worker logs that it is still waiting, as a subscriber does."""


class Stopped(Exception):
    """The worker was stopped while it was starting."""


@dataclass(frozen=True, kw_only=True)
class Subscription:
    sender: Sender
    listener: Callable[[Message], None]
    tasks: dict[str, Policy]
    """Call `Worker.follow_tasks` after adding one."""
    concurrency: int | None
    drain_timeout: float
    options: Options | None
    scheduler: Scheduler | None = None
    """Replaces the client's, so that subscriptions with different clients can share their slots."""
    new_context: Callable[[], contextvars.Context] = contextvars.copy_context
    """Called on a job's thread for the context in which it runs."""
    on_hung: Callable[[Message], None] | None = None
    """Called on the I/O thread. With it, the worker ends without waiting for hung jobs."""
    on_attaching: Callable[[], None] = lambda: None
    """Called before each try to attach for the first time."""
    on_attached: Callable[[], None] = lambda: None
    refresh: Callable[[], None] = lambda: None
    """Called after each reconnection, and whenever `refresh_seconds` have passed."""
    refresh_seconds: Callable[[], float | None] = lambda: None

    def announcing(self, announce: Callable[[str], None]) -> "Subscription":
        """Returns a copy that reports its queue and tasks when it is ready."""

        def on_attached() -> None:
            self.on_attached()
            names = ", ".join(sorted(self.tasks)) or "none"
            announce(f"Running the tasks of queue {self.sender.name}\n  Tasks: {names}")

        return replace(self, on_attached=on_attached)

    def logging_jobs(self) -> "Subscription":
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
        subscriber._new_job_context = self.new_context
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
        self.slots = Slots()
        self._ends: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()
        """The first item ends the worker. Unlike an event, this queue can be used from a signal handler."""
        self._stopped = threading.Event()
        self._subscribers: list[Subscriber] = []
        """A subscriber can run jobs before it is in this list, and is in `slots` by then."""
        self._drained = itertools.count(1)

    @property
    def state(self) -> State:
        states = [each.state for each in self._subscribers]
        if states and len(states) == self.slots.subscription_count:
            return next((state for state in states if state is not State.ACTIVE), State.ACTIVE)
        return State.CONNECTING if self.is_started else State.STOPPED

    def stop(self) -> None:
        self._ends.put(None)

    def retire(self) -> None:
        """Takes no further jobs, and ends `run` when the running ones have finished or are hung. Call it on the I/O thread."""
        self.is_retiring = True
        for subscriber in self.slots.subscribers:
            subscriber._retire()

    def run(self, subscriptions: Sequence[Subscription]) -> None:
        self.is_started = True
        self.slots.subscription_count = len(subscriptions)
        with stopping(self.stop, at_hangup=True):
            try:
                for each in subscriptions:
                    threading.Thread(target=self._serve, args=(each,), name=f"hqueue-worker-{each.sender.name}", daemon=True).start()
                error = self._wait_for_end()
            finally:
                self._stopped.set()
                opened = self.slots.subscribers
                for subscriber in opened:
                    subscriber.stop()
            for subscriber in opened:
                subscriber.close()
        if error is not None:
            raise error

    def _wait_for_end(self) -> BaseException | None:
        while True:
            with contextlib.suppress(queue.Empty):
                return self._ends.get(timeout=CHECK_SECONDS)

    def follow_tasks(self) -> None:
        """Tells the brokers about the tasks that were added since the start."""
        for subscriber in self._subscribers:
            call_soon(subscriber._streams.follow_tasks)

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

    def _serve(self, subscription: Subscription) -> None:
        def attach(jobs: Queue) -> Subscriber:
            subscription.on_attaching()
            self.check_running()
            subscriber = subscription.subscriber(jobs)
            subscriber._prepare()
            block_on(self._open(subscription, subscriber))
            return subscriber

        sender = subscription.sender
        try:
            with self.retrying(sender, functools.partial(sender.with_queue, attach)) as subscriber:
                self._subscribers.append(subscriber)
                self.check_running()
                if self.is_retiring:
                    call_soon(self.retire)
                self.follow_tasks()
                logger.info("the worker of queue %r is ready", sender.name)
                subscription.on_attached()
                threading.Thread(target=self._watch, args=(subscription, subscriber), name=f"hqueue-watch-{sender.name}", daemon=True).start()
                subscriber.run()
        except BaseException as error:  # noqa: BLE001 - `run` raises it
            self._ends.put(error)
        else:
            if next(self._drained) == self.slots.subscription_count or not self.is_retiring:
                self.stop()

    async def _open(self, subscription: Subscription, subscriber: Subscriber) -> None:
        """Stopping a subscriber has no effect before it opens. On the I/O thread, no stop can come between the check and that."""
        self.slots.add(subscription, subscriber)
        if self._stopped.is_set():
            subscriber._release()
            raise Stopped
        await subscriber._open()

    def _watch(self, subscription: Subscription, subscriber: Subscriber) -> None:
        seen = 1
        try:
            while latest := block_on(subscriber._reattached(seen, subscription.refresh_seconds())):
                seen = latest
                subscription.refresh()
        except BaseException as error:  # noqa: BLE001 - `run` raises it, unless it has already been stopped
            self._ends.put(error)
