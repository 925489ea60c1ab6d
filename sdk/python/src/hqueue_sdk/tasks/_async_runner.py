"""Runs a worker's async tasks on one event loop, so that they can share connection pools."""

import asyncio
import concurrent.futures
import contextlib
import threading
from collections.abc import Awaitable, Callable

from .._errors import Busy
from .._job import Job, current_job

_CHECK_SECONDS = 0.25
"""How often a job is checked for having been given up. It must end within a second after that, or it counts as hung."""
_BLOCKED_CHECKS = 8
"""A job that was given up and occupies the loop at this many checks in a row is hung, and not just cleaning up."""
_DEFAULT_THREADS = 32
"""The most threads that asyncio's default executor has on any machine."""


class HandedBack(Busy):
    """A job has left its coroutine behind on a blocked loop."""


class AsyncRunner:
    def __init__(self, on_blocked: Callable[[], None] = lambda: None) -> None:
        """`on_blocked` is called when a hung job keeps another one from running on the loop."""
        self._on_blocked = on_blocked
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._jobs: dict[object, Job] = {}
        """By their asyncio tasks."""
        self._added_threads = 0

    def add_threads(self, count: int) -> None:
        """Enlarges the loop's executor, so that `to_thread` or a DNS lookup in a reserved slot does not wait. Call it before the first job."""
        self._added_threads += count

    def wait(self, work: Awaitable[object]) -> None:
        """Awaits `work` with the calling thread's context variables. It is cancelled if the broker gives the job up."""
        loop = self._started_loop()
        handed_back = threading.Event()
        outcome = asyncio.run_coroutine_threadsafe(self._supervise(work, handed_back), loop)
        blocked_checks = 0
        while not outcome.done():
            if blocked_checks >= _BLOCKED_CHECKS and not current_job().is_abandoned:
                handed_back.set()
                self._on_blocked()
                raise HandedBack("a hung job is blocking the event loop", retry_after=1)
            with contextlib.suppress(concurrent.futures.TimeoutError):
                outcome.result(_CHECK_SECONDS)
                break
            occupant = self._jobs.get(asyncio.current_task(loop))
            blocked_checks = blocked_checks + 1 if occupant is not None and occupant.is_abandoned else 0
        if (error := outcome.result()) is not None:
            raise error

    async def _supervise(self, work: Awaitable[object], handed_back: threading.Event) -> BaseException | None:
        task = asyncio.ensure_future(_error_of(work))
        self._jobs[task] = current_job()
        task.add_done_callback(self._jobs.pop)
        while not (task.done() or current_job().is_abandoned or handed_back.is_set()):
            await asyncio.wait([task], timeout=_CHECK_SECONDS)
        task.cancel()
        return await task

    def close(self) -> None:
        """Cancels the tasks that are left, without waiting for them."""
        with self._lock:
            if self._loop is not None:
                self._loop.call_soon_threadsafe(self._closed.set)
                self._loop = None

    def _started_loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                started: concurrent.futures.Future[asyncio.AbstractEventLoop] = concurrent.futures.Future()
                self._closed = asyncio.Event()
                threading.Thread(target=_serve, args=(started, self._closed), name="hqueue-async-tasks", daemon=True).start()
                self._loop = started.result()
                if self._added_threads:
                    self._loop.set_default_executor(concurrent.futures.ThreadPoolExecutor(_DEFAULT_THREADS + self._added_threads, "asyncio"))
            return self._loop


def _serve(started: concurrent.futures.Future[asyncio.AbstractEventLoop], closed: asyncio.Event) -> None:
    async def main() -> None:
        started.set_result(asyncio.get_running_loop())
        await closed.wait()

    try:
        asyncio.run(main())
    except Exception as error:  # noqa: BLE001 - the job that needs the loop fails with it
        with contextlib.suppress(concurrent.futures.InvalidStateError):
            started.set_exception(error)


async def _error_of(work: Awaitable[object]) -> BaseException | None:
    try:
        await work
    except BaseException as error:  # noqa: BLE001 - SystemExit would end the loop for all other jobs
        return error
    return None
