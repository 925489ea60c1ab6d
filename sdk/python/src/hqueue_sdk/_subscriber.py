"""An attached consumer: it hands the pushes of its streams to a listener, and drains when it stops."""

import contextvars
import functools
from collections.abc import Callable, Iterable, Mapping

from . import _decode, _exit, _runtime
from ._client import BaseQueue, Draining
from ._dispatcher import MAX_CONCURRENCY, Dispatcher
from ._errors import Error
from ._filter import Filter
from ._health import Health, State
from ._message import Data, Message, Position
from ._push import Listener, NewContext, Push
from ._registration import Options, Registration
from ._scheduler import Scheduler
from ._settings import check_timeout
from ._stream import Stream
from ._streams import Streams
from ._threads import Action
from ._waiting import Changes, within

DEFAULT_CONCURRENCY = 16
_LAST_RESULTS_SECONDS = 0.5
_MAX_LOGGED_JOBS = 100
"""This keeps a line of the log to about 2 KiB."""

listening: contextvars.ContextVar[BaseSubscriber | None] = contextvars.ContextVar("listening", default=None)
"""The subscriber whose listener is running in this thread or task."""


class BaseSubscriber(Draining, _runtime.ForkAware):
    name: str = ""
    _is_batch = False
    _new_job_context: NewContext | None = None
    """With this, each message runs in a context and a Sentry scope of its own."""

    def __init__(
        self,
        queue: BaseQueue,
        name: str,
        listener: Listener,
        topics: Data | Iterable[Data] = (),
        partitions: Iterable[int] = (),
        start: Position | None = None,
        concurrency: int | None = None,
        drain_timeout: float = 30.0,
        options: Options | None = None,
        topic_prefixes: Data | Iterable[Data] = (),
        match: Mapping[str, Data] | None = None,
    ) -> None:
        if not callable(listener):
            raise TypeError("the listener must be callable")
        if concurrency is not None and not 1 <= concurrency <= MAX_CONCURRENCY:
            raise ValueError(f"concurrency must be 1 to {MAX_CONCURRENCY}")
        check_timeout(drain_timeout)
        self.name = name
        self._client = queue._client
        self._listener = listener
        self._drain_timeout = drain_timeout
        self._registration = Registration(queue.name, name, Filter(topics, topic_prefixes, match), partitions, start, options or {})
        self._registration.connections = min(concurrency or DEFAULT_CONCURRENCY, self._client._max_concurrency or MAX_CONCURRENCY)
        self._registration.connections_is_default = concurrency is None
        super().__init__()

    def _reset(self) -> None:
        """In a forked child this leaves a stopped subscriber: the streams stay with the parent."""
        self._health = Health(self._registration.queue, self.name, self._client._on_error)
        self._streams = Streams(self._client._brokers, self._registration, self._health, self)
        self._use_scheduler(self._client._scheduler)
        self._changes = Changes()
        self._fatal: Error | None = None
        self._is_out_of_time = False
        self._is_retiring = False
        """It is draining, but its drain timeout has not started."""
        self._closing_listeners = 0
        """How many of its listeners are waiting for another subscriber to drain."""

    def _use_scheduler(self, scheduler: Scheduler) -> None:
        """Subscribers with the same scheduler share its slots. This must precede `_prepare`."""
        self._scheduler = scheduler
        self._dispatcher = Dispatcher(scheduler, self._registration, self._health, self._run_push, self._interrupt)

    def _report_hung_jobs(self, report: Callable[[Message], None]) -> None:
        """For a process that ends with this subscriber, whose drain therefore does not wait for hung jobs."""

        def on_hung(push: Push) -> None:
            report(push.current())
            self._changes.notify()

        self._dispatcher.member.on_hung = on_hung

    @property
    def state(self) -> State:
        """The current state, for health checks. Reading it makes no call."""
        _runtime.notice_fork()
        return State.REFUSED if self._is_blocked() else self._health.state

    @property
    def last_error(self) -> Error | None:
        """The most recent reason for a state other than `ACTIVE`, even if the subscriber has recovered since."""
        return self._health.blocked_error() if self._is_blocked() else self._health.last_error

    def _is_blocked(self) -> bool:
        is_running = self._health.state not in (State.STOPPING, State.STOPPED)
        return is_running and self._scheduler.is_blocked(self._dispatcher.member)

    def stop(self) -> None:
        """Starts draining, which ends `run`, and returns at once. It can be called from any thread, a listener or a signal handler."""
        _runtime.call_soon(self._begin_drain)

    def _start(self, push: Push, on_finished: Action) -> None:
        """Has the listener run the push, away from the I/O thread."""
        raise NotImplementedError

    def _interrupt(self, push: Push) -> None:
        """Cancels the listener of a push that `_start` was given, if that is possible."""

    def _release(self) -> None:
        """Called after the last push."""

    async def _open(self) -> None:
        self._health.state = State.CONNECTING
        try:
            self._client._check_open()
            self._client._subscribers.add(self)
            _exit.work.subscribers.add(self._close)
            await self._streams.start()
        except BaseException:
            self._begin_drain()
            raise

    def _is_alone(self) -> bool:
        return len(self._client._subscribers) <= 1

    def _on_stream_change(self, stream: Stream) -> None:
        is_current = self._registration.connections_is_default and stream in self._streams.open
        if is_current and stream.connections:
            self._dispatcher.member.concurrency = max(1, min(stream.connections, MAX_CONCURRENCY))
        stream.set_paused(self._dispatcher.is_paused)
        self._scheduler.review(self._dispatcher.member)
        self._changes.notify()

    def _on_push(self, stream: Stream, pushed: _decode.Pushed) -> None:
        push = Push(pushed, self._is_batch, self._registration.tasks is not None, self._new_job_context)
        if self._streams.is_detached:
            stream.answer(push)
            return
        self._dispatcher.submit(stream, push)

    def _run_push(self, push: Push) -> None:
        self._start(push, functools.partial(_runtime.loop().post, functools.partial(self._on_finished, push)))

    def _on_finished(self, push: Push) -> None:
        try:
            self._dispatcher.finish(push)
        except Exception as error:  # noqa: BLE001 - `run` raises it
            self._die(_runtime.died(error))
        if self._streams.is_detached:
            self._changes.notify()

    def _die(self, error: Error) -> None:
        """Stops after a failure that retrying cannot repair, so that the subscriber does not look alive."""
        if self._fatal is None:
            self._fatal = error
            self._health.note_fatal(error)
        self._begin_drain()

    def _retire(self) -> None:
        """Drains for as long as the running jobs take. A later `stop` starts the drain timeout."""
        if self._health.state not in (State.STOPPING, State.STOPPED):
            self._begin_drain()
            self._is_retiring = True

    def _begin_drain(self) -> None:
        self._is_retiring = False
        self._changes.notify()
        if self._health.state not in (State.STOPPING, State.STOPPED):
            self._health.state = State.STOPPING
            _runtime.spawn(self._drain(), self._die)
            self._dispatcher.drain()
            self._streams.detach()

    async def _drain(self) -> None:
        member = self._dispatcher.member

        def has_jobs() -> bool:
            return len(self._dispatcher.unfinished) > (len(member.hung) if member.on_hung else 0)

        def is_drained() -> bool:
            return not self._streams.open and not has_jobs()

        async def drain_and_report() -> None:
            seconds_to_linger = self._dispatcher.handover.seconds_to_linger
            while True:
                await self._changes.until(lambda: is_drained() or self._is_out_of_time)
                if self._is_out_of_time or not seconds_to_linger():
                    return
                await self._changes.until(lambda: self._is_out_of_time or not seconds_to_linger(), seconds_to_linger())

        try:
            self._scheduler.leave(member)
            await self._changes.until(lambda: not (self._is_retiring and has_jobs()))
            await within(self._drain_timeout, drain_and_report())
            if not is_drained():
                self._health.warn("it did not drain in time, so its unfinished messages will be delivered again")
                if self._dispatcher.give_up():
                    await self._changes.until(lambda: not self._streams.open, _LAST_RESULTS_SECONDS)
        finally:
            self._warn_of_unreported()
            self._streams.close()
            self._health.state = State.STOPPED
            _exit.work.subscribers.discard(self._close)
            self._client._on_stopped(self, self._fatal)
            self._changes.notify()
            self._release()

    def _warn_of_unreported(self) -> None:
        if ids := self._dispatcher.handover.unreported():
            listed = " ".join(ids[:_MAX_LOGGED_JOBS])
            self._health.warn(f"could not report finished jobs to a broker, so they may run again: total {len(ids)}, job ids {listed}")

    async def _stopped(self, timeout: float | None = None) -> bool:
        return await self._changes.until(lambda: self._health.state is State.STOPPED, timeout)

    async def _reattached(self, attach_count: int, timeout: float | None) -> int | None:
        """Waits for a further attach or the timeout, and then until it is active. Returns the new count, or None once it is stopping."""
        streams = self._streams
        await self._changes.until(lambda: streams.is_detached or streams.attach_count > attach_count, timeout)
        await self._changes.until(lambda: streams.is_detached or self._health.state is State.ACTIVE)
        return None if streams.is_detached else streams.attach_count

    async def _run(self) -> None:
        await self._stopped()
        if self._fatal is not None:
            raise self._fatal

    async def _close(self, timeout: float | None = None) -> None:
        self._begin_drain()
        if (caller := listening.get()) is None:
            await self._finish_drain(timeout)
        # A listener can wait neither for itself nor for a listener that may be waiting for it.
        elif caller is not self and not self._closing_listeners:
            caller._closing_listeners += 1
            try:
                await self._finish_drain(timeout)
            finally:
                caller._closing_listeners -= 1

    async def _finish_drain(self, timeout: float | None) -> None:
        if not await self._stopped(timeout):
            self._is_out_of_time = True
            self._changes.notify()
            await self._stopped()
        await _runtime.logs_written()
