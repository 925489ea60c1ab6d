"""Follows each push of a subscriber from its arrival to its result. It runs on the I/O thread, and sdk/protocol.md has the rules."""

import functools
import time
from collections.abc import Callable, Iterable

from . import _decode, _runtime
from ._given_up import GivenUp
from ._handover import Handover
from ._health import Health
from ._orphans import Orphans
from ._push import Ledger, Push
from ._registration import Registration
from ._scheduler import Member, Scheduler
from ._stream import ALL_SLOTS, Stream

MAX_CONCURRENCY = ALL_SLOTS
_SLOW_SECONDS = 0.2
"""How long a worker lets a message wait for a thread, or behind the other messages of its push."""


class Dispatcher:
    def __init__(
        self, scheduler: Scheduler, registration: Registration, health: Health, run: Callable[[Push], None], interrupt: Callable[[Push], None]
    ) -> None:
        self.member = Member(registration.connections, self._start, self._answer)
        self.orphans = Orphans()
        self.handover = Handover(self.orphans)
        self.is_paused = False
        self.unfinished: dict[Push, Stream | None] = {}
        """The stream that gets each result, or None for an orphan."""
        self._scheduler = scheduler
        self._run = run
        self._interrupt = interrupt
        self._given_up = GivenUp(scheduler, self.member, health, registration)
        self._ledger = Ledger()
        self._placeholders: dict[Push, Stream] = {}
        """A stream whose slots were lowered keeps an empty push in line for a thread, so that other streams cannot starve it."""
        self._is_sweep_scheduled = False

    def submit(self, stream: Stream, push: Push) -> None:
        push.lease = stream.lease
        self.orphans.note_push(push, self._given_up.add)
        if push.partition in self.handover.unconfirmed.by_partition and push.messages:
            self.handover.unconfirmed.confirm(push.partition, stream.recent, time.monotonic())
        if self.is_paused and push.messages:
            push.is_given_back = True
            stream.report(push.result())
            return
        if not self._ledger.admit(push, is_replaceable=self.member.on_hung is not None):
            push.remember_result(stream.recent, time.monotonic())
            stream.report(push.result())
            return
        if push.epoch:
            push.on_progress = self._on_progress
        stream.unanswered[push.id], self.unfinished[push] = push, stream
        if stream.placeholder is not None and stream.placeholder in self.member.running:
            placeholder = stream.placeholder
            self._answer(placeholder)
            self._scheduler.replace(self.member, placeholder, push)
        else:
            self._scheduler.submit(self.member, push)
        self._schedule_sweep()

    def finish(self, push: Push) -> None:
        self._scheduler.finish(self.member, push)
        self._answer(push)

    def cancel(self, stream: Stream, push_ids: Iterable[int]) -> None:
        for push_id in push_ids:
            if push_id < 0:
                push = self.orphans.cancel(stream, push_id)
            elif push := stream.unanswered.get(push_id):
                push.abandon()
            if push and push in self.member.running:
                self._given_up.add(push)
                self._interrupt(push)

    def move(self, stream: Stream, push_ids: Iterable[int]) -> None:
        """Handles pushes whose results this stream's broker no longer takes."""
        for push_id in push_ids:
            if push_id < 0:
                self.orphans.name_again(stream, push_id)
            elif push := stream.unconfirmed.pop(push_id, None):
                self.orphans.add(push, has_ended=True)
                push.remember_result(self.handover.unconfirmed, time.monotonic())
                self.orphans.finish(push)
            elif push := stream.unanswered.pop(push_id, None):
                if push in self.member.running and not push.job.is_abandoned:
                    push.drop_unstarted()
                    self.unfinished[push] = None
                    self.orphans.add(push)
                else:
                    push.is_given_back = push in self.member.waiting
                    push.abandon()

    def lose(self, stream: Stream) -> None:
        self.handover.lose(stream)
        self.move(stream, [*stream.unconfirmed, *stream.unanswered])
        if stream.placeholder is not None:
            stream.placeholder.abandon()

    def set_paused(self, is_paused: bool, streams: Iterable[Stream]) -> None:
        """While it is paused, the running messages continue and all others are given back. Unlike a drain, a pause can be undone."""
        self.is_paused = is_paused
        for each in streams:
            each.set_paused(is_paused)
        if not is_paused:
            return
        for push, stream in self._divisible():
            if push in self.member.waiting:
                push.is_given_back = True
                self._scheduler.withdraw(self.member, push)
            elif progress := push.split(stream.recent):
                stream.report(progress)

    def _divisible(self) -> list[tuple[Push, Stream]]:
        """Returns the pushes whose unstarted messages can still be given back."""
        pushes = self.unfinished.items()
        return [(push, stream) for push, stream in pushes if stream and not (push.is_slow or push.job.is_abandoned)]

    def drain(self) -> None:
        for push in (*self.unfinished, *self._placeholders):
            push.must_stop = push.job.is_stopping = True

    def give_up(self) -> bool:
        """Abandons the unfinished pushes, and acknowledges what they have consumed. Returns whether there was anything."""
        partial = [push for push in self.unfinished if push.consumed > push.reported and not push.job.is_abandoned]
        for push in partial:
            origin = self.unfinished[push]
            for stream in [origin] if origin else self.orphans.streams:
                stream.report(push.result())
        for push in self.unfinished:
            push.abandon()
        return bool(partial)

    def _start(self, push: Push) -> None:
        push.since = time.monotonic()
        if stream := self._placeholders.get(push):
            stream.set_slots(ALL_SLOTS)
        else:
            push.prepare()
            self._run(push)
        self._schedule_sweep()

    def _answer(self, push: Push) -> None:
        if stream := self._placeholders.pop(push, None):
            stream.placeholder = None
            return
        self._ledger.finish(push)
        now = time.monotonic()
        self.handover.last_job_ended = now
        if stream := self.unfinished.pop(push):
            stream.answer(push)
            push.remember_result(stream.recent, now)
        else:
            self.handover.answer(push, now)

    def _on_progress(self, push: Push) -> None:
        """This runs on the listener's thread."""
        _runtime.loop().post(functools.partial(self._report_progress, push))

    def _report_progress(self, push: Push) -> None:
        """A job that has been named meanwhile gets only one answer, for all of its messages."""
        stream = self.unfinished.get(push)
        if stream and not push.job.is_abandoned and (progress := push.progress(stream.recent)):
            stream.report(progress)

    def _schedule_sweep(self) -> None:
        """One timer serves all pushes, and it runs only while some are less than `_SLOW_SECONDS` old."""
        if not self._is_sweep_scheduled:
            self._is_sweep_scheduled = True
            _runtime.loop().call_later(_SLOW_SECONDS / 4, self._sweep)

    def _sweep(self) -> None:
        self._is_sweep_scheduled = False
        for placeholder in [each for each in self._placeholders if each in self.member.running and self._is_due(each)]:
            self.finish(placeholder)
        declining: list[Stream] = []
        for push, stream in self._divisible():
            if self._is_due(push):
                if push in self.member.waiting:
                    push.is_given_back = True
                    self._scheduler.withdraw(self.member, push)
                    declining.append(stream)
                elif progress := push.split(stream.recent):
                    stream.report(progress)
        for stream in dict.fromkeys(declining):
            self._lower_slots(stream)

    def _is_due(self, push: Push) -> bool:
        is_due = time.monotonic() - push.since >= _SLOW_SECONDS
        if not is_due:
            self._schedule_sweep()
        return is_due

    def _lower_slots(self, stream: Stream) -> None:
        if stream.placeholder in self.member.running:
            # A thread is already being held for this stream's next push.
            return
        stream.set_slots(sum(each in self.member.running and not each.job.is_abandoned for each in stream.unanswered.values()))
        if stream.placeholder is None:
            stream.placeholder = Push(_decode.Pushed(), is_batch=False)
            self._placeholders[stream.placeholder] = stream
            self._scheduler.submit(self.member, stream.placeholder)
