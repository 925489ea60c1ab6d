"""Lets concurrent enqueues share a shipment. Jobs that arrive while one is in flight form the next, and a lone job leaves at once.

One of the blocking callers sends for all of them. The I/O thread sends for coroutines and greenlets.

There is no lock, so a signal handler can enqueue even if it has interrupted an enqueue. Shipments are independent of each other, so a race
that starts two at once only makes them smaller.
"""

import asyncio
import contextlib
import functools
import itertools
from collections import deque
from collections.abc import Callable
from queue import Empty, SimpleQueue

from .. import _put, _runtime
from .._message import Receipt
from .._threads import Waiter
from ._destination import Destination
from ._entry import MAX_JOBS, Entry, wake_callers
from ._shipment import Shipment

_TURN_SECONDS = 0.05
"""How long jobs wait for the shipment before theirs. A sync takes less, so that one is probably waiting for a partition that is down."""


def _move(waiting: deque[Entry], shipment: Shipment) -> None:
    """No Python code runs during the move, so no job is lost if a signal handler raises."""
    try:
        shipment.entries.extend(map(deque.popleft, itertools.repeat(waiting, min(len(waiting), MAX_JOBS))))
    except IndexError:
        # Another thread has taken the rest.
        return


class Batcher(_runtime.ForkAware):
    def __init__(self, new_destination: Callable[[], Destination]) -> None:
        self._new_destination = new_destination
        super().__init__()

    def _reset(self) -> None:
        self.destination = self._new_destination()
        self._threads = _ThreadBatches(self.destination)
        self._background = _BackgroundBatches(self.destination)

    def put(self, entry: Entry) -> Receipt:
        _runtime.check_can_wait()
        try:
            if _put.can_borrow():
                self._threads.store(entry)
            else:
                waiter = Waiter()
                entry.wake = waiter.wake
                self._background.waiting.append(entry)
                self._background.wake()
                waiter.wait()
        finally:
            entry.is_withdrawn = True
        return entry.result()

    async def aput(self, entry: Entry) -> Receipt:
        _runtime.notice_fork()
        running = asyncio.get_running_loop()
        entry.future = running.create_future()
        try:
            self._background.waiting.append(entry)
            # The coroutines that are ready to run can still join.
            running.call_soon(self._background.wake)
            await entry.future
        finally:
            entry.is_withdrawn = True
        return entry.result()


class _ThreadBatches:
    def __init__(self, destination: Destination) -> None:
        self._destination = destination
        self._waiting: deque[Entry] = deque()
        self._latest: Shipment | None = None

    def store(self, entry: Entry) -> None:
        wakeups: SimpleQueue[None] = SimpleQueue()
        entry.wake = functools.partial(wakeups.put, None)
        self._waiting.append(entry)
        if self._latest is not None:
            with contextlib.suppress(Empty):
                wakeups.get(timeout=_TURN_SECONDS)
        while self._waiting and not entry.is_taken:
            self._send(entry)
        while entry.outcome is None:
            wakeups.get()

    def _send(self, own: Entry) -> None:
        shipment = Shipment(self._destination, self._on_done)
        try:
            self._latest = shipment
            _move(self._waiting, shipment)
            for entry in shipment.entries:
                entry.is_taken = True
            shipment.send_here()
        except BaseException:
            own.is_withdrawn = True
            _runtime.call_soon(shipment.recover)
            raise

    def _on_done(self, shipment: Shipment) -> None:
        if self._latest is shipment:
            self._latest = None
            if self._waiting:
                with contextlib.suppress(IndexError):
                    wake_callers([self._waiting[0]])


class _BackgroundBatches:
    """Only `waiting` and `wake` are for the application's threads."""

    def __init__(self, destination: Destination) -> None:
        self.waiting: deque[Entry] = deque()
        self._destination = destination
        self._latest: Shipment | None = None

    def wake(self) -> None:
        if self.waiting and self._latest is None:
            _runtime.loop().post(self._send)

    def _send(self) -> None:
        if self.waiting and self._latest is None:
            self._latest = Shipment(self._destination, self._end_turn)
            self._timer = _runtime.loop().call_later(_TURN_SECONDS, self._end_turn, self._latest)
            _move(self.waiting, self._latest)
            self._latest.start()

    def _end_turn(self, shipment: Shipment) -> None:
        if self._latest is shipment:
            self._timer.cancel()
            self._latest = None
            self._send()
