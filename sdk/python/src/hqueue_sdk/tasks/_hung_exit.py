"""Makes sure that a process can exit although its worker has left hung jobs behind."""

import contextlib
import faulthandler
import threading
from collections.abc import Callable

from .. import _exit
from ._channel import EXIT_SECONDS

_STDERR = 2


def limit_exit(has_hung_jobs: Callable[[], bool]) -> None:
    """Python waits for the threads of every executor when it exits, and a hung job may be waiting for one that never returns."""

    def set_alarm() -> None:
        if has_hung_jobs():
            _exit.finish()
            faulthandler.dump_traceback_later(EXIT_SECONDS, exit=True, file=_STDERR)

    # `atexit` functions run only after that wait. The registration fails if the exit has already begun.
    with contextlib.suppress(RuntimeError):
        threading._register_atexit(set_alarm)  # type: ignore[attr-defined]
