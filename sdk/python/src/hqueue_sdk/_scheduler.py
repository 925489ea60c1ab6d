"""Decides which pushes run, within each subscriber's concurrency and the client's limit. It runs on the I/O thread.

A free slot goes to the subscriber that is running the fewest pushes, and among those to the one that has waited longest. A push waits here until
it gets a slot, or the dispatcher withdraws it.
"""

import math
from collections.abc import Callable

from . import _runtime
from ._push import Push
from ._threads import Workers


class Member:
    """A subscriber, as the scheduler sees it. Each push is passed either to `start` or to `decline`."""

    def __init__(self, concurrency: int, start: Callable[[Push], None], decline: Callable[[Push], None]) -> None:
        self.concurrency = concurrency
        self.start = start
        self.decline = decline
        self.running: set[Push] = set()
        self.hung: set[Push] = set()
        """The running pushes that were given up and have not stopped."""
        self.on_hung: Callable[[Push], None] | None = None
        self.on_blocked: Callable[[], None] = lambda: None
        """Called when one of its jobs hangs in the last slot that it could use."""
        self.waiting: dict[Push, None] = {}
        """In the order of arrival."""


class Scheduler:
    def __init__(self, limit: int | None) -> None:
        self._limit = limit
        self._free = limit or math.inf
        self._hung = 0
        self._line: dict[Member, None] = {}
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

    def submit(self, member: Member, push: Push) -> None:
        if self._free > 0 and not member.waiting and len(member.running) < member.concurrency:
            self._line.pop(member, None)
            self._start(member, push)
            return
        member.waiting[push] = None
        self._line[member] = None

    def finish(self, member: Member, push: Push) -> None:
        member.running.remove(push)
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
        member.running.remove(running)
        self._free += 1
        self._start(member, push)

    def withdraw(self, member: Member, push: Push) -> None:
        del member.waiting[push]
        member.decline(push)

    def review(self, member: Member) -> None:
        """Declines the waiting pushes that must not start any more, and applies a new concurrency."""
        for push in [push for push in member.waiting if push.must_stop]:
            self.withdraw(member, push)
        self._fill()

    def leave(self, member: Member) -> None:
        """Takes a member that is draining out of the line."""
        self.review(member)
        if not member.waiting:
            self._line.pop(member, None)

    def _start(self, member: Member, push: Push) -> None:
        self._free -= 1
        member.running.add(push)
        member.start(push)

    def _fill(self) -> None:
        while self._line and self._free > 0:
            ready = (each for each in self._line if each.waiting and len(each.running) < each.concurrency)
            if (member := min(ready, key=lambda each: len(each.running), default=None)) is None:
                return
            del self._line[member]
            push = next(iter(member.waiting))
            del member.waiting[push]
            if member.waiting:
                self._line[member] = None
            self._start(member, push)
