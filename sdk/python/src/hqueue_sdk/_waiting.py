"""Waits with deadlines, for tasks on the I/O thread."""

import asyncio
from collections.abc import Awaitable, Callable


async def within(seconds: float | None, event: Awaitable[object]) -> bool:
    """Returns whether the event happened in time. Unlike `asyncio.wait_for` before Python 3.12, it never swallows a cancellation."""
    task = asyncio.ensure_future(event)
    try:
        await asyncio.wait([task], timeout=seconds)
        if task.done():
            task.result()
        return task.done()
    finally:
        task.cancel()


class Changes:
    """Lets tasks on the I/O thread wait for a condition. Whoever may have made it true calls `notify`."""

    def __init__(self) -> None:
        self._waiting: set[asyncio.Future[bool]] = set()

    def notify(self) -> None:
        while self._waiting:
            self._wake(self._waiting.pop(), True)

    @staticmethod
    def _wake(future: asyncio.Future[bool], has_changed: bool) -> None:
        if not future.done():
            future.set_result(has_changed)

    async def until(self, condition: Callable[[], object], timeout: float | None = None, stall: float | None = None) -> bool:
        """Returns False after `timeout` seconds, or after `stall` seconds without a change."""
        running = asyncio.get_running_loop()
        started = running.time()
        while not condition():
            ends = [since + seconds for since, seconds in ((started, timeout), (running.time(), stall)) if seconds is not None]
            if ends and min(ends) <= running.time():
                return False
            changed: asyncio.Future[bool] = running.create_future()
            timer = running.call_at(min(ends), self._wake, changed, False) if ends else None
            self._waiting.add(changed)
            try:
                if not await changed:
                    return bool(condition())
            finally:
                self._waiting.discard(changed)
                if timer is not None:
                    timer.cancel()
        return True
