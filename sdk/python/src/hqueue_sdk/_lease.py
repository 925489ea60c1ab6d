"""Keeps a worker that was frozen from starting messages that it may have lost. sdk/protocol.md has the rule."""

import time

_STALL_INTERVALS = 3
"""A broker keeps a silent worker's jobs for at least 5 heartbeat intervals. The other two allow for delays on the way."""


class Lease:
    """Until when the messages of a stream may start. The I/O thread writes this, and a listener's thread reads `expires`."""

    def __init__(self, interval: float, attached_at: float) -> None:
        self._interval = interval
        self._term = _STALL_INTERVALS * interval
        self._last_sent = attached_at
        self._woke_at: float | None = None
        self.expires = attached_at + self._term

    @property
    def is_suspended(self) -> bool:
        return self._woke_at is not None

    def note_sent(self) -> None:
        now = time.monotonic()
        if now - self._last_sent > self._term:
            self._woke_at = now
        self._last_sent = now
        if self._woke_at is None:
            self.expires = now + self._term

    def note_received(self) -> bool:
        """Returns whether this frame ends a suspension. The frames of the first interval may have waited in a buffer."""
        if self._woke_at is None or not self._woke_at + self._interval <= time.monotonic() <= self._last_sent + self._term:
            return False
        self._woke_at = None
        self.expires = self._last_sent + self._term
        return True
