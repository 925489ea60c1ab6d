"""An attached consumer's stream to one broker."""

from collections.abc import Callable, Sequence

from . import _decode, _encode, _fields, _finished, _runtime
from ._encode import BOOL, I32, STRUCT
from ._lease import Lease
from ._link import Link
from ._push import Push

ALL_SLOTS = 10_000
"""The most slots of a worker. In a frame, this many leave its registration as the only limit."""
_SILENT_INTERVALS = 5
_RESULTS_PER_FRAME = 128
"""With reasons of 1 KiB and traces of 4 KiB, these stay within a frame's limit of 1 MiB."""
_ONE_RESULT = _encode.sequence_head(_fields.CONSUMER_FRAME_RESULTS, STRUCT, 1)


class Stream:
    def __init__(self, connection: Link, attached: _decode.Attached, asked_at: float, task_count: int) -> None:
        self.address = attached.address
        self.owners = attached.owners
        self.connections = attached.connections
        self.connection = connection
        self.unanswered: dict[int, Push] = {}
        self.task_count = task_count
        """How many tasks the worker has named on this stream."""
        self.is_outdated = False
        self.unconfirmed: dict[int, Push] = {}
        """The slow jobs that have succeeded since the broker's last frame. The connection may have been dead already."""
        self.recent = _finished.Recent()
        self.placeholder: Push | None = None
        self._is_detached = False
        self._has_error = False
        self._is_paused = False
        self._slots = ALL_SLOTS
        self._announced_slots = ALL_SLOTS
        self._is_send_scheduled = False
        self._interval = max(1, attached.heartbeat_ms) / 1000
        self._results: list[bytes] = []
        self.lease = Lease(self._interval, asked_at)

    @property
    def is_drained(self) -> bool:
        """Whether the broker has closed the stream to say that it has stored all results."""
        is_answered = not self._results and all(push.job.is_abandoned for push in self.unanswered.values())
        return self._is_detached and is_answered and self.connection.is_closed_by_broker and not self._has_error

    async def read(self, on_frame: Callable[[Stream, _decode.BrokerFrame], None]) -> None:
        """Runs until the stream ends, and raises the reason."""

        def handle(data: bytes) -> None:
            frame = _decode.broker_frame(data)
            if frame.owners is not None:
                self.owners = frame.owners
            self.connections = frame.connections or self.connections
            on_frame(self, frame)
            if self.lease.note_received():
                self._send_soon()
            self.unconfirmed.clear()
            if frame.error is not None:
                self._has_error = True
                raise frame.error.public()

        self._beat()
        try:
            await self.connection.receive_all(handle)
        finally:
            self.connection.close()

    def answer(self, push: Push) -> None:
        self.unanswered.pop(push.id, None)
        if self.connection.is_closed_by_broker:
            # The job has ended after the stream, but before the dispatcher has heard of that.
            self._has_error = True
        if push.is_slow and push.consumed == push.end and not push.job.is_abandoned:
            self.unconfirmed[push.id] = push
        # A result waits for the end of the turn only if another result, or a change of slots, may join it.
        if self.unanswered or self._is_send_scheduled or push.consumed < push.end:
            self.report(push.result())
        else:
            self.connection.send(_encode.frame(_ONE_RESULT, push.result()))

    def report(self, result: bytes) -> None:
        self._send_soon()
        self._results.append(result)

    def set_slots(self, slots: int) -> None:
        self._send_soon()
        self._slots = slots

    def set_paused(self, is_paused: bool) -> None:
        """A paused stream offers no slots."""
        if is_paused != self._is_paused:
            self._is_paused = is_paused
            self._send_soon()

    def name(self, job: bytes) -> None:
        self.connection.send(_encode.frame(_encode.sequence(_fields.CONSUMER_FRAME_RUNNING, STRUCT, [job])))

    def report_finished(self, entries: Sequence[bytes]) -> None:
        if entries:
            self.connection.send(_encode.frame(_encode.sequence(_fields.CONSUMER_FRAME_FINISHED, STRUCT, entries)))

    def detach(self) -> None:
        """Sends the waiting results first, because a broker need not wait for the answer to a named job."""
        if self._results:
            self._send()
        self._is_detached = self.connection.is_open
        self.connection.send(_encode.frame(_encode.number(_fields.CONSUMER_FRAME_DETACH, BOOL, True)))

    def close_as_outdated(self) -> None:
        """Sends the waiting results first, or their jobs would run again."""
        self.is_outdated = True
        self._send()
        self.connection.close()

    def _send_soon(self) -> None:
        if not self._is_send_scheduled:
            self._is_send_scheduled = True
            _runtime.loop().call_soon(self._send)

    def _send(self) -> None:
        """Sends a heartbeat if there is nothing else."""
        self._is_send_scheduled = False
        self.lease.note_sent()
        # Without slots, the broker does not push again at once what a suspended worker gives back.
        wanted = 0 if self.lease.is_suspended or self._is_paused else self._slots
        slots = _encode.number(_fields.CONSUMER_FRAME_SLOTS, I32, None if wanted == self._announced_slots else wanted)
        self._announced_slots = wanted
        results, self._results = self._results, []
        for start in range(0, len(results) or 1, _RESULTS_PER_FRAME):
            part = _encode.sequence(_fields.CONSUMER_FRAME_RESULTS, STRUCT, results[start : start + _RESULTS_PER_FRAME])
            self.connection.send(_encode.frame(slots, part))

    def _beat(self) -> None:
        self.connection.close_if_silent(_SILENT_INTERVALS * self._interval)
        if self.connection.is_open:
            self._send()
            _runtime.loop().call_later(0.8 * self._interval, self._beat)
