"""Decides which pushes run, within each subscriber's concurrency and the client's limit. It runs on the I/O thread.

A free slot goes to the subscriber that is running the fewest pushes, and among those to the one that has waited longest. The broker's call
timeout runs while a push waits, so a push that finds no slot soon is answered as busy, which costs no attempt. Its subscriber keeps its place
in line while others use the slots. That is not enough if slots come free more rarely than a push can wait. In that case, a subscriber that
has nothing running gets a slot reserved until the broker pushes again.

A worker's pushes have no call timeout. They wait here until the dispatcher withdraws them.
"""

import asyncio
import math
import time
from collections.abc import Callable

from . import _runtime
from ._push import Push
from ._threads import Workers

_WAITING_SHARE = 0.2
"""The part of the call timeout that a push may spend waiting. The broker sizes a batch to take about a tenth of it."""
_MIN_RESERVE_SECONDS = 2
_MAX_RESERVE_SECONDS = 75


class Member:
    """A subscriber, as the scheduler sees it. Each push is passed either to `start` or to `decline`."""

    def __init__(self, concurrency: int, start: Callable[[Push], None], decline: Callable[[Push], None]) -> None:
        self.concurrency = concurrency
        self.call_timeout = 1.0
        """A cautious value, until the subscriber has asked the broker."""
        self.start = start
        self.decline = decline
        self.running: dict[Push, float] = {}
        self.hung: set[Push] = set()
        """The running pushes that were given up and have not stopped."""
        self.on_hung: Callable[[Push], None] | None = None
        self.waiting: dict[Push, asyncio.TimerHandle | None] = {}
        self.last_duration = 0.0
        self.starved_since: float | None = None
        self.has_claim = False

    def longest_wait(self) -> float:
        return min(_WAITING_SHARE * self.call_timeout, (self.call_timeout - self.last_duration) / 2)


class Scheduler:
    def __init__(self, limit: int | None) -> None:
        self._limit = limit
        self._free = limit or math.inf
        self._hung = 0
        self._last_finished = -math.inf
        self._line: dict[Member, None] = {}
        self._reserved: dict[Member, asyncio.TimerHandle] = {}
        self._workers: dict[None, Workers] = {}

    def shared_workers(self) -> Workers | None:
        """Returns the threads of all subscribers if the client has a limit. The application's threads call this."""
        if self._limit is None:
            return None
        new = Workers("listener", self._limit)
        if self._workers.setdefault(None, new) is new:
            new.start()
        return self._workers[None]

    def resize(self, limit: int) -> None:
        """Changes an existing limit. Pushes that run beyond a lower one continue."""
        self._free += limit - (self._limit or 0)
        self._limit = limit
        if workers := self._workers.get(None):
            workers.set_limit(limit, starter=_runtime.process().logs)
        self._fill()

    def close(self) -> None:
        if workers := self._workers.get(None):
            workers.post(None)

    def submit(self, member: Member, push: Push, has_timeout: bool = True) -> None:
        self._release(member)
        if self._free > 0 and not member.waiting and len(member.running) < member.concurrency:
            self._line.pop(member, None)
            self._start(member, push)
            return
        expires = has_timeout and self._limit
        member.waiting[push] = _runtime.loop().call_later(member.longest_wait(), self._expire, member, push) if expires else None
        self._line[member] = None

    def finish(self, member: Member, push: Push) -> None:
        self._last_finished = time.monotonic()
        member.last_duration = self._last_finished - member.running.pop(push)
        self._free += 1
        if push in member.hung:
            member.hung.remove(push)
            self._hung -= 1
        self._fill()

    def note_hung(self, member: Member, push: Push) -> None:
        member.hung.add(push)
        self._hung += 1
        if member.on_hung is not None:
            member.on_hung(push)

    def is_blocked(self, member: Member) -> bool:
        """Returns whether hung jobs, perhaps of other members, fill every slot that it could use. Any thread may call this."""
        return len(member.hung) >= member.concurrency or self._hung >= (self._limit or math.inf)

    def replace(self, member: Member, running: Push, push: Push) -> None:
        """Starts `push` in the slot of `running`, ahead of the line."""
        del member.running[running]
        self._free += 1
        self._start(member, push)

    def withdraw(self, member: Member, push: Push) -> None:
        self._stop_waiting(member, push)
        member.decline(push)

    def review(self, member: Member) -> None:
        """Declines the waiting pushes that must not start any more, and applies a new concurrency."""
        for push in [push for push in member.waiting if push.must_stop]:
            self.withdraw(member, push)
        self._fill()

    def set_call_timeout(self, member: Member, seconds: float) -> None:
        """Also moves the deadlines of the pushes that are waiting."""
        before, member.call_timeout = member.longest_wait(), seconds
        for push, timer in member.waiting.items():
            if timer is not None:
                timer.cancel()
                member.waiting[push] = _runtime.loop().call_at(timer.when() - before + member.longest_wait(), self._expire, member, push)

    def leave(self, member: Member) -> None:
        """Gives up the member's claim to a slot."""
        member.has_claim = False
        self._release(member)
        self.review(member)
        if not member.waiting:
            self._line.pop(member, None)

    def _start(self, member: Member, push: Push) -> None:
        self._free -= 1
        member.running[push], member.starved_since, member.has_claim = time.monotonic(), None, False
        member.start(push)

    def _fill(self) -> None:
        while self._line and self._free > 0:
            ready = (each for each in self._line if (each.waiting or each.has_claim) and len(each.running) < each.concurrency)
            if (member := min(ready, key=lambda each: len(each.running), default=None)) is None:
                return
            del self._line[member]
            if member.waiting:
                push = next(iter(member.waiting))
                self._stop_waiting(member, push)
                if member.waiting:
                    self._line[member] = None
                self._start(member, push)
            else:
                self._reserve(member)

    def _stop_waiting(self, member: Member, push: Push) -> None:
        if timer := member.waiting.pop(push):
            timer.cancel()

    def _expire(self, member: Member, push: Push) -> None:
        del member.waiting[push]
        if not member.running:
            member.starved_since = member.starved_since or time.monotonic()
            member.has_claim = time.monotonic() - self._last_finished >= member.longest_wait()
        push.decline("all of the client's listeners are busy")
        member.decline(push)

    def _reserve(self, member: Member) -> None:
        # The broker doubles its backoff, so the next push comes within about as long as the subscriber has starved.
        now = time.monotonic()
        seconds = min(_MIN_RESERVE_SECONDS + 2 * (now - (member.starved_since or now)), _MAX_RESERVE_SECONDS)
        self._free -= 1
        self._reserved[member] = _runtime.loop().call_later(seconds, self.leave, member)

    def _release(self, member: Member) -> None:
        if timer := self._reserved.pop(member, None):
            timer.cancel()
            self._free += 1
