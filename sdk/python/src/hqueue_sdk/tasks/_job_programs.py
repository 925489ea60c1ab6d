"""Follows the jobs of a child of the worker command, so that the programs which finished jobs have detached can outlive the child."""

import sys
import time
from collections.abc import Callable

from .._job import current_job
from .._message import Message
from .._threads import has_greenlets
from . import _programs
from ._async_runner import HandedBack
from ._channel import Channel, Note

_SPAWN_SECONDS = 0.0001
"""Starting a program takes longer than this. Looking for programs would cost a quicker job a good part of its time."""


class JobPrograms:
    """Any thread can use it. An update is one short write, and is sent from the job's thread because the job may crash the process next."""

    def __init__(self, channel: Channel) -> None:
        self.origins = _programs.Origins()
        self._channel = channel
        self._running: dict[object, int] = {}
        """The tick at which each job began."""
        self._has_begun = False
        self._reported_at = 0
        self._oldest = 0

    def run(self, listener: Callable[[Message], None], message: Message) -> None:
        key = object()
        began = _programs.current_tick()
        self._running[key] = began
        if not self._has_begun:
            self._send(f"first {began}")
            self._has_begun = True
        self._report_once_a_tick(began)
        clock = time.perf_counter()
        is_handed_back = False
        try:
            listener(message)
        except HandedBack:
            is_handed_back = True
            raise
        finally:
            ended = _programs.current_tick()
            if is_handed_back or current_job().is_abandoned:
                self._send(f"given-up {began} {ended}")
            elif time.perf_counter() - clock > _SPAWN_SECONDS:
                self._report_finished(began)
            del self._running[key]
            self._report_once_a_tick(ended)

    def report_oldest(self) -> None:
        # The clock is read first. A job that is not listed yet can start a program only later.
        self._report_once_a_tick(_programs.current_tick())

    def close(self) -> None:
        """Call this when no further job will begin."""
        self._report_oldest(if_idle=sys.maxsize)

    def _report_finished(self, began: int) -> None:
        """Ticks cannot tell apart the programs of jobs that overlap, but threads can. Under gevent, all jobs have the same thread."""
        if not has_greenlets():
            for identity in _programs.programs_of_thread(since=began):
                self._send(f"finished {identity}")

    def _report_once_a_tick(self, now: int) -> None:
        if now != self._reported_at:
            self._reported_at = now
            self._report_oldest(if_idle=now)

    def _report_oldest(self, if_idle: int) -> None:
        oldest = min(self._running.copy().values(), default=if_idle)
        if oldest > self._oldest:
            self._oldest = oldest
            self._send(f"oldest {oldest}")

    def _send(self, update: str) -> None:
        self.origins.update(update)
        self._channel.send(Note.ORIGINS, update)
