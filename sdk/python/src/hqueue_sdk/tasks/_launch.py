"""Replaces the process of a worker command with the bare supervisor.

Django has loaded the application before a command runs. A supervisor that kept it would waste its memory, and hold the ports and locks that
the children need. The process keeps its id, so whoever started it can still signal it and wait for it.
"""

import atexit
import contextlib
import dataclasses
import json
import os
import signal
import sys
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NoReturn

from ._channel import EXIT_SECONDS
from ._supervisor import PLAN_VARIABLE, Plan

_PATH_VARIABLE = "HQUEUE_WORKER_PATH"
_PROGRAM = f"import os, sys; sys.path = os.environ.pop({_PATH_VARIABLE!r}).split(':'); from {Plan.__module__} import main; main()"


def become_supervisor(flags: Mapping[str, Any], *, is_quiet: bool = False) -> NoReturn:
    directory = _first_directory()
    plan = Plan(
        command=[sys.executable, *sys.orig_argv[1:]],
        processes=flags["processes"] or 1,
        drain_timeout=flags["drain_timeout"],
        health_file=flags["health_file"],
        log_level=flags["log_level"],
        is_quiet=is_quiet,
        forwarded_signals=_handled_signals(),
    )
    _end_application()
    os.chdir(directory)
    # An editable installation need not be on the path.
    path = [*map(str, sys.path), str(Path(__file__).parents[2])]
    environment = {**os.environ, PLAN_VARIABLE: json.dumps(dataclasses.asdict(plan)), _PATH_VARIABLE: ":".join(path)}
    # -S skips `sitecustomize`, which is part of the application. The original arguments are there for `ps` and `pkill -f`.
    os.execve(sys.executable, [sys.executable, "-S", "-c", _PROGRAM, *plan.command], environment)


def _end_application() -> None:
    """Does what an exit would do and `execve` does not, such as removing lock files, ending daemon processes and stopping timers."""
    paths = {name: value for name, value in os.environ.items() if os.path.exists(value)}
    # A function may wait for a thread or a process that never ends.
    cleanup = threading.Thread(target=atexit._run_exitfuncs, daemon=True)
    cleanup.start()
    cleanup.join(EXIT_SECONDS)
    # Settings that have put a temporary directory into a variable must create another one in the child.
    for name, value in paths.items():
        if not os.path.exists(value) and name not in _first_variables():
            os.environ.pop(name, None)
    for timer in (signal.ITIMER_REAL, signal.ITIMER_VIRTUAL, signal.ITIMER_PROF):
        signal.setitimer(timer, 0)
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()


def _first_variables() -> list[str]:
    """Returns the names of the variables with which the command was started. Only Linux keeps them, so elsewhere all count."""
    try:
        return [os.fsdecode(each).partition("=")[0] for each in Path("/proc/self/environ").read_bytes().split(b"\0")]
    except OSError:
        return list(os.environ)


def _handled_signals() -> list[int]:
    """Returns the signals for which the application has installed a handler."""
    usual = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2)
    handlers = {number: signal.getsignal(number) for number in usual}
    return [number for number, handler in handlers.items() if callable(handler) and handler is not signal.default_int_handler]


def _first_directory() -> str:
    """Returns the directory in which the command was started, although the application's settings may have changed it since.

    Python does not record it, but has used it to make the script's path and the first entries of `sys.path` absolute.
    """
    main = sys.modules["__main__"]
    is_module = getattr(main, "__spec__", None) is not None
    script: str = getattr(main, "__file__", "")
    if not is_module and script.endswith(os.sep + sys.argv[0]):
        return script.removesuffix(sys.argv[0])
    entries = os.environ["PYTHONPATH"].split(os.pathsep) if os.environ.get("PYTHONPATH") else []
    for candidate in (os.getcwd(), *map(str, sys.path)):
        resolved = dict.fromkeys(os.path.abspath(os.path.join(candidate, each)) for each in entries)
        if os.path.isdir(candidate) and _precedes_library([candidate, *resolved] if is_module else [*resolved]):
            return candidate
    return os.getcwd()


def _precedes_library(entries: list[str]) -> bool:
    """The standard library's entries in `sys.path` begin with an archive such as python312.zip."""
    end = next((place for place, each in enumerate(sys.path) if Path(each).match("python3*.zip")), 0)
    return sys.path[end - len(entries) : end] == entries
