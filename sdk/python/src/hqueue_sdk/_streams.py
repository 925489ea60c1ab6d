"""Keeps a consumer attached to every owner of its partitions. Everything here runs on the I/O thread."""

import asyncio
import time
from collections.abc import Sequence
from typing import Protocol

from . import _decode, _runtime
from ._brokers import Brokers
from ._dispatcher import Dispatcher
from ._errors import Error, ErrorCode, NetworkError, has_code, is_transient
from ._health import Health
from ._identity import UnverifiedError, identify
from ._registration import Registration
from ._stream import Stream
from ._target import Identity
from ._waiting import Changes

_ATTACH_SECONDS = 5
_UNVERIFIED_SECONDS = 5
"""The pause before an address that led elsewhere is tried again."""


class Consumer(Protocol):
    _dispatcher: Dispatcher

    def _is_alone(self) -> bool: ...
    def _on_push(self, stream: Stream, pushed: _decode.Pushed) -> None: ...
    def _on_stream_change(self, stream: Stream) -> None: ...
    def _die(self, error: Error) -> None: ...


class Streams:
    def __init__(self, brokers: Brokers, registration: Registration, health: Health, consumer: Consumer) -> None:
        self.open: set[Stream] = set()
        self.attach_count = 0
        self._brokers = brokers
        self._registration = registration
        self._health = health
        self._consumer = consumer
        self._identity = Identity(registration.queue, "", None)
        """That of the configured broker that was attached last."""
        self._led_to: dict[str, str] = {}
        """The broker that each configured address has led to. Behind a port mapping, that may be the only way to reach it."""
        self._last_owners: Sequence[str] = ()
        self._last_failed = ""
        self._paused_until: dict[str, float] = {}
        self._joining: dict[str, asyncio.Task[None]] = {}
        self._supervisor: asyncio.Task[None] | None = None
        self.is_detached = False
        self._is_closed = False
        self._changes = Changes()

    async def start(self) -> None:
        """Attaches to a configured broker or raises, and then follows the owners in the background."""
        *others, last = self._brokers.in_order()
        for address in others:
            try:
                await self._attach(address)
                break
            except Error as error:
                if not is_transient(error) and not isinstance(error, NetworkError):
                    raise
        else:
            # Creating a subscriber of many partitions can take long, and there is no other broker to try.
            await self._attach(last, max(_ATTACH_SECONDS, self._brokers.timeout))
        if not self.is_detached:
            self._supervisor = _runtime.spawn(self._supervise(), self._consumer._die)

    def detach(self) -> None:
        self.is_detached = True
        self._follow_jobs()
        for stream in self.open:
            stream.detach()

    def close(self) -> None:
        self._is_closed = True
        self._follow_jobs()
        for stream in self.open:
            stream.connection.close()

    def follow_tasks(self) -> None:
        """Replaces the streams whose list lacks a task. Running jobs continue, as after any reconnection."""
        for stream in self.open:
            if not self.is_detached and stream.task_count != self._registration.task_count:
                stream.close_as_outdated()

    def _follow_jobs(self) -> None:
        """A consumer that is leaving attaches only to name the jobs that it is still running, or to report its last results."""
        dispatcher = self._consumer._dispatcher
        needs_broker = dispatcher.orphans.has_running() or dispatcher.handover.seconds_to_linger() > 0
        if needs_broker and not self._is_closed:
            self._supervisor = self._supervisor or _runtime.spawn(self._supervise(), self._consumer._die)
            return
        for task in filter(None, (self._supervisor, *self._joining.values())):
            task.cancel()
        self._supervisor = None
        self._joining.clear()

    async def _attach(self, address: str, timeout: float = _ATTACH_SECONDS, may_renew: bool = True) -> None:
        target = self._brokers.target(address, self._identity)
        connection = await (self._brokers.dial(target) if self._consumer._is_alone() else self._brokers.open_channel(target))
        try:
            identity = target.expected or await identify(connection, self._registration.queue, timeout)
            report = self._consumer._dispatcher.handover.report()
            task_count = self._registration.task_count
            asked_at = time.monotonic()
            attached = await self._registration.attach(connection, list(report.running.values()), report.finished, timeout)
        except Error as error:
            (connection.close if has_code(error, ErrorCode.NOT_FOUND) else connection.retire)()
            if may_renew and connection.is_reused and has_code(error, ErrorCode.UNAUTHENTICATED, ErrorCode.FORBIDDEN):
                return await self._attach(address, timeout, may_renew=False)
            raise
        except BaseException:
            connection.close()
            raise
        if target.expected is None:
            self._identity, self._led_to[address] = identity, attached.address
        for warning in attached.warnings:
            self._health.warn_once(warning)
        stream = Stream(connection, attached, asked_at, task_count)
        self.attach_count += 1
        self.open.add(stream)
        self._consumer._dispatcher.handover.introduce(stream, report)
        self._health.note_attached()
        self._on_change(stream)
        _runtime.spawn(self._read(stream), self._consumer._die)
        if self.is_detached:
            stream.detach()
        self.follow_tasks()

    async def _try_attach(self, address: str) -> None:
        try:
            await self._attach(address)
        except Error as error:
            self._last_failed = address
            self._health.note_failure(address, "cannot attach, and keeps trying", error)
            self._update_health()
            if isinstance(error, UnverifiedError):
                self._paused_until = {each: until for each, until in self._paused_until.items() if self._is_paused(each)}
                self._paused_until[address] = time.monotonic() + _UNVERIFIED_SECONDS

    def _is_paused(self, address: str) -> bool:
        return self._paused_until.get(address, 0) > time.monotonic()

    async def _read(self, stream: Stream) -> None:
        try:
            await stream.read(self._on_frame)
        except Error as error:
            if not self.is_detached and not stream.is_outdated:
                self._health.note_failure(stream.connection.address, "lost a stream", error)
        finally:
            self.open.remove(stream)
            self._consumer._dispatcher.lose(stream)
            self._last_owners, self._last_failed = stream.owners, stream.connection.address
            self._on_change(stream)

    def _on_frame(self, stream: Stream, frame: _decode.BrokerFrame) -> None:
        if frame.cancelled or frame.moved or frame.connections or frame.owners is not None:
            self._consumer._dispatcher.cancel(stream, frame.cancelled)
            self._consumer._dispatcher.move(stream, frame.moved)
            self._on_change(stream)
        for job in frame.skipped:
            self._health.note_skipped(job)
        for pushed in frame.pushes:
            if frame.error is None and pushed.id not in frame.cancelled and pushed.id not in frame.moved:
                self._consumer._on_push(stream, pushed)

    def _on_change(self, stream: Stream) -> None:
        if self.is_detached:
            self._follow_jobs()
        self._update_health()
        self._changes.notify()
        self._consumer._on_stream_change(stream)

    def _update_health(self) -> None:
        self._health.update(bool(self.open) and not self._missing_owners())

    def _missing_owners(self) -> set[str]:
        return {owner for stream in self.open for owner in stream.owners if owner} - {stream.address for stream in self.open}

    def _owners_to_join(self) -> set[str]:
        """An address may lead to another broker than the one that advertises it. Attaching there again would replace its stream."""
        return self._missing_owners() - {stream.connection.address for stream in self.open}

    async def _supervise(self) -> None:
        while self._supervisor is asyncio.current_task():
            if not self.open:
                await self._reattach()
            for owner in self._owners_to_join() - self._joining.keys():
                self._joining[owner] = _runtime.spawn(self._join(owner), self._consumer._die)
            await self._changes.until(lambda: not self.open or self._owners_to_join() - self._joining.keys())

    async def _reattach(self) -> None:
        backoffs = _runtime.backoffs()
        while not await self._changes.until(lambda: self.open, self._consumer._dispatcher.handover.pause(next(backoffs))):
            learned = [owner for owner in self._last_owners if owner and not self._is_paused(owner)]
            candidates = list(dict.fromkeys([*self._brokers.addresses, *learned]))
            after = candidates.index(self._last_failed) + 1 if self._last_failed in candidates else 0
            await self._try_attach(candidates[after % len(candidates)])

    async def _join(self, owner: str) -> None:
        backoffs = _runtime.backoffs()
        while owner in self._owners_to_join():
            for address in dict.fromkeys([*(each for each, broker in self._led_to.items() if broker == owner), owner]):
                if owner in self._owners_to_join() and not self._is_paused(address):
                    await self._try_attach(address)
            await asyncio.sleep(self._consumer._dispatcher.handover.pause(next(backoffs)))
        self._joining.pop(owner, None)
