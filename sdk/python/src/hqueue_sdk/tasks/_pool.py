"""Decides when the worker command starts, pauses, retires and kills its children. It does no I/O and reads no clock.

A child is *due* for replacement when one of its jobs hangs or it reaches `--max-jobs`. It pauses, which can be undone, and retires only
when its replacement is ready:

    STARTING --> WORKING --> PAUSED <--> OVERDUE
                                |           |
                                +-----------+--> RETIRING

So that this pause is short, a *spare* imports the application when a child is near `--max-jobs`. It takes the next place that is free,
and attaches only then. It is no more than a head start: if it fails or is dismissed, an ordinary replacement starts at the limit.

    LOADING --> LOADED --> STARTING or DISMISSED

A retiring child finishes its healthy jobs, which can take hours. To bound the memory, there are at most twice as many children as wanted.

Sometimes a child has to exit *before* its replacement can start, because that limit is reached or because it holds a port. It then retires
only at a moment when it has no healthy job, so that it exits at once. If a short pause does not bring that moment, it is *overdue*: it takes
jobs again, and has another pause after the jobs that were in the way have ended.

A file lock counts as a port.
Nothing says why a start has failed. A port counts as the cause unless a replacement has already opened one beside its predecessor.
"""

import enum
import itertools
import math
from dataclasses import dataclass

from .._signals import REPEAT_SECONDS
from ._channel import CANNOT_RUN, EXIT_SECONDS, Order, Report
from ._forecast import Forecast

_FIRST_PAUSE_SECONDS = 2
"""Most jobs end within this time. Each further pause of a child is twice as long."""
LONGEST_PAUSE_SECONDS = 30
"""A large application needs this long to start. It also bounds how long a replacement can keep jobs waiting."""
_WORK_PER_PAUSE = 4
"""An overdue child works this many times as long as it has paused, so that its pauses cost at most a fifth of its time."""
_RESTART_SECONDS = 1
"""The wait after a child has died, so that one that dies at once does not keep a core busy. It doubles with each failed start."""
_LONGEST_RESTART_SECONDS = 30
"""Each failed start prints a stack trace, but a repaired application should be noticed soon."""
LONGEST_START_SECONDS = 300
"""A replacement that takes ten times as long as a large application is stuck, and makes room for another try."""
_RECHECK_PORT_SECONDS = 600
"""After a child has been due for this long, a replacement is tried despite its port, in case the earlier failure had another cause."""
_FREE_PORT_SECONDS = 5
"""How long an idle child may take to exit while jobs wait for its port. That is enough for `atexit`, but a thread may never end."""
_STOP_SPARE_SECONDS = 2
"""A spare reads no order while it imports. It has no jobs, so a long import must not use up the time that a container has to stop."""
SPARE_SECONDS = 2 * LONGEST_PAUSE_SECONDS
"""How early a spare may start, which suffices for a large application. If no limit has seemed near for as long, it frees its memory."""


class Step(enum.Enum):
    """What the supervisor does to a child, apart from sending it an order."""

    START = enum.auto()
    START_SPARE = enum.auto()
    KILL = enum.auto()


class Ending(enum.Enum):
    EXPECTED = enum.auto()
    CRASHED = enum.auto()
    FAILED_TO_START = enum.auto()


class _State(enum.Enum):
    LOADING = enum.auto()
    LOADED = enum.auto()
    DISMISSED = enum.auto()
    STARTING = enum.auto()
    WORKING = enum.auto()
    PAUSED = enum.auto()
    OVERDUE = enum.auto()
    RETIRING = enum.auto()


@dataclass
class _Child:
    id: int
    since: float
    """When it entered its state."""
    state: _State = _State.STARTING
    pause_seconds: float = _FIRST_PAUSE_SECONDS
    due_at: float = math.inf
    load_seconds: float = 0
    forecast: Forecast | None = None
    near_limit_at: float = -math.inf
    is_killed: bool = False
    holds_port: bool = False
    is_idle: bool = False
    is_cleared: bool = False
    had_rival: bool = False
    """Another child has ended while this one was starting, and may have held something that this one needed."""


class Pool:
    """Pass each event in, and then carry out what `decide` returns. Also call that about once a second, for the deadlines."""

    def __init__(self, processes: int, drain_timeout: float) -> None:
        self._wanted = processes
        self._drain_timeout = drain_timeout
        self._children: dict[int, _Child] = {}
        self._ids = itertools.count()
        self._actions: list[tuple[int, Step | Order]] = []
        self._next_start = -math.inf
        self._start_backoff = 0
        """This is positive from a failed start until a child is ready."""
        self._start_seconds: float = LONGEST_START_SECONDS
        """The limit for a replacement's start. It grows if the application has needed more than half of it."""
        self._has_spare_failed = False
        """This holds until a child is ready."""
        self._has_port_clashed = False
        self._most_ports = 0
        """The most children that have worked at the same time, each with a port."""
        self._status: int | None = None
        self._signalled_at = math.inf
        self._kill_at = math.inf

    @property
    def exit_status(self) -> int | None:
        """This is None until the command should end. A negative status is the signal that has cut the drain short."""
        return None if self._children else self._status

    def on_signal(self, number: int, now: float) -> None:
        if self._status is None:
            self._status = 0
            self._signalled_at = now
            self._kill_at = now + self._drain_timeout + EXIT_SECONDS
            self._actions += [(each, Order.STOP) for each in self._children]
        elif now - self._signalled_at >= REPEAT_SECONDS:
            self._status = -number
            self._kill_at = now

    def on_report(self, child_id: int, report: Report, now: float) -> None:
        """Ignores a report that an order has overtaken."""
        child = self._children[child_id]
        match report, child.state:
            case Report.LOADED, _State.LOADING:
                child.state = _State.LOADED
                child.load_seconds = now - child.since
            # After a downgrade of the SDK, a spare does not wait.
            case Report.READY, _State.STARTING | _State.LOADING:
                child.state = _State.WORKING
                # The factor allows for a slower start and a faster pace.
                child.forecast = Forecast(min(2 * (now - child.since), SPARE_SECONDS))
                self._has_spare_failed = False
                self._start_backoff = 0
                self._start_seconds = max(self._start_seconds, 2 * (now - child.since))
                self._most_ports = max(self._most_ports, self._count_ports())
                # An application may ignore the error, and go on without its port.
                self._has_port_clashed |= not child.holds_port and self._count_ports() > 0
            case Report.HOLDS_PORT, _:
                child.holds_port = True
            case Report.DUE, _State.WORKING:
                child.state = _State.PAUSED
                child.since = now
                child.due_at = now
            case Report.IDLE, _State.PAUSED:
                child.is_idle = True
            case Report.CLEARED, _State.OVERDUE:
                child.is_cleared = True
            case Report.BLOCKED, _State.PAUSED | _State.OVERDUE:
                child.is_idle = True
                self._retire(child, now)

    def on_jobs_left(self, child_id: int, jobs_left: int, now: float) -> None:
        child = self._children[child_id]
        if child.forecast is not None and child.forecast.update(jobs_left, now):
            child.near_limit_at = now

    def on_exit(self, child_id: int, status: int, now: float) -> Ending:
        child = self._children.pop(child_id)
        if self._status is not None:
            return Ending.EXPECTED
        is_spare = child.state in (_State.LOADING, _State.LOADED, _State.DISMISSED)
        if child.state is _State.STARTING or (status == CANNOT_RUN and not is_spare):
            self._has_port_clashed |= self._count_ports() > 0
            self._start_backoff = min(2 * self._start_backoff or _RESTART_SECONDS, _LONGEST_RESTART_SECONDS)
            self._next_start = now + (_RESTART_SECONDS if child.had_rival else self._start_backoff)
            # A child that was killed may only have been waiting for the broker.
            if not (self._children or child.had_rival or child.is_killed):
                self._status = 1
            return Ending.FAILED_TO_START
        for other in self._in(_State.STARTING):
            other.had_rival = True
        if child.state is _State.DISMISSED:
            return Ending.EXPECTED
        if is_spare:
            self._has_spare_failed = True
            return Ending.FAILED_TO_START
        if child.state is _State.RETIRING and (status == 0 or child.is_killed):
            self._next_start = now
            return Ending.EXPECTED
        # A child may have been ended so that its replacement loads new code.
        for spare in self._in(_State.LOADING, _State.LOADED):
            self._dismiss(spare, now)
        self._next_start = now + _RESTART_SECONDS
        return Ending.CRASHED

    def decide(self, now: float) -> list[tuple[int, Step | Order]]:
        """Returns each action with the id of its child."""
        if self._status is None:
            self._retire_replaced(now)
            self._start_missing(now)
            self._review_spares(now)
            for child in self._in(_State.PAUSED):
                self._review_paused(child, now)
            for child in self._in(_State.OVERDUE):
                self._review_overdue(child, now)
        for child in self._children.values():
            if not child.is_killed and now >= self._deadline(child):
                child.is_killed = True
                self._actions.append((child.id, Step.KILL))
        actions = self._actions
        self._actions = []
        return actions

    def _in(self, *states: _State) -> list[_Child]:
        return [each for each in self._children.values() if each.state in states]

    def _retire(self, child: _Child, now: float) -> None:
        child.state = _State.RETIRING
        child.since = now
        self._actions.append((child.id, Order.RETIRE))

    def _dismiss(self, spare: _Child, now: float) -> None:
        spare.state = _State.DISMISSED
        spare.since = now
        self._actions.append((spare.id, Order.STOP))

    def _retire_replaced(self, now: float) -> None:
        due = self._in(_State.PAUSED, _State.OVERDUE)
        surplus = len(self._in(_State.WORKING)) + len(due) - self._wanted
        for child in due[: max(surplus, 0)]:
            self._retire(child, now)

    def _deadline(self, child: _Child) -> float:
        if self._status is not None and child.state is _State.LOADING:
            return min(self._kill_at, self._signalled_at + _STOP_SPARE_SECONDS)
        if self._status is not None:
            return self._kill_at
        # The first children replace nobody, and may take any time.
        if child.state in (_State.LOADING, _State.DISMISSED, _State.STARTING) and child.id >= self._wanted:
            return child.since + self._start_seconds
        if child.state is _State.RETIRING and child.is_idle and self._blocks_port(child):
            return child.since + _FREE_PORT_SECONDS
        return math.inf

    def _count_ports(self) -> int:
        return sum(each.holds_port for each in self._in(_State.WORKING, _State.PAUSED, _State.OVERDUE))

    def _blocks_port(self, child: _Child) -> bool:
        return child.holds_port and self._has_port_clashed and self._most_ports <= self._wanted

    def _has_room(self) -> bool:
        return len(self._children) < 2 * self._wanted

    def _start_missing(self, now: float) -> None:
        taken = sum(self._keeps_its_place(each, now) for each in self._children.values())
        for _ in range(self._wanted - taken):
            if spares := self._in(_State.LOADED) or self._in(_State.LOADING):
                self._promote(spares[0], now)
                continue
            if now < self._next_start or not self._has_room():
                return
            # After a failure, children start one at a time. One of them then fails alone, which ends the command.
            if self._start_backoff and self._in(_State.STARTING):
                return
            self._add(_State.STARTING, Step.START, now)

    def _add(self, state: _State, step: Step, now: float) -> None:
        child = _Child(next(self._ids), now, state)
        self._children[child.id] = child
        self._actions.append((child.id, step))

    def _promote(self, spare: _Child, now: float) -> None:
        if spare.state is _State.LOADED:
            # The wait is not part of its start.
            spare.since = now - spare.load_seconds
        spare.state = _State.STARTING
        self._actions.append((spare.id, Order.BEGIN))

    def _review_spares(self, now: float) -> None:
        needed = sum(now - each.near_limit_at < SPARE_SECONDS for each in self._in(_State.WORKING))
        missing = needed - len(self._in(_State.LOADING, _State.LOADED))
        for spare in self._in(_State.LOADED)[: max(-missing, 0)]:
            self._dismiss(spare, now)
        for _ in range(missing):
            if self._can_start_spare(now):
                self._add(_State.LOADING, Step.START_SPARE, now)

    def _can_start_spare(self, now: float) -> bool:
        """Whether a port can be shared is left for an ordinary replacement to find out."""
        may_clash = self._most_ports <= self._wanted and any(each.holds_port for each in self._children.values())
        is_failing = self._has_spare_failed or self._start_backoff > 0 or now < self._next_start
        return self._has_room() and not (may_clash or is_failing)

    def _keeps_its_place(self, child: _Child, now: float) -> bool:
        """Returns whether no replacement should start yet."""
        match child.state:
            case _State.LOADING | _State.LOADED | _State.DISMISSED:
                return False
            case _State.STARTING | _State.WORKING:
                return True
            case _State.PAUSED:
                return self._blocks_port(child)
            case _State.OVERDUE:
                return self._blocks_port(child) and (self._start_backoff > 0 or now - child.due_at < _RECHECK_PORT_SECONDS)
            case _State.RETIRING:
                return self._blocks_port(child) and child.is_idle

    def _must_exit_first(self, child: _Child) -> bool:
        return self._blocks_port(child) or not (self._has_room() or self._in(_State.STARTING))

    def _review_paused(self, child: _Child, now: float) -> None:
        # A replacement may wait for a lock instead of failing.
        self._has_port_clashed |= child.holds_port and now - child.since >= LONGEST_PAUSE_SECONDS
        if not self._must_exit_first(child):
            longest: float = 0 if self._start_backoff else LONGEST_PAUSE_SECONDS
        elif child.is_idle:
            self._retire(child, now)
            return
        else:
            longest = child.pause_seconds
        if now - child.since >= longest:
            child.state = _State.OVERDUE
            child.since = now
            child.is_idle = False
            child.is_cleared = False
            self._actions.append((child.id, Order.RESUME))

    def _review_overdue(self, child: _Child, now: float) -> None:
        has_worked_enough = now - child.since >= _WORK_PER_PAUSE * child.pause_seconds
        if child.is_cleared and has_worked_enough and self._must_exit_first(child):
            child.state = _State.PAUSED
            child.since = now
            child.pause_seconds = min(2 * child.pause_seconds, LONGEST_PAUSE_SECONDS)
            self._actions.append((child.id, Order.PAUSE))
