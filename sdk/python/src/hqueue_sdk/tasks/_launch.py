"""Replaces the process of a worker command with the bare supervisor.

Django has loaded the application before a command runs. A supervisor that kept it would waste its memory, and hold the ports and locks that
the children need. The process keeps its id, so whoever started it can still signal it and wait for it.
"""

import contextlib
import dataclasses
import json
import multiprocessing
import os
import signal
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NoReturn

from .. import _exit
from ._supervisor import PLAN_VARIABLE, Plan

_PATH_VARIABLE = "HQUEUE_WORKER_PATH"
_PROGRAM = f"import os, sys; sys.path = os.environ.pop({_PATH_VARIABLE!r}).split(':'); from {Plan.__module__} import main; main()"


def become_supervisor(flags: Mapping[str, Any], *, is_quiet: bool = False) -> NoReturn:
    directory = _first_directory()
    _restore_hook(directory)
    plan = Plan(
        command=[sys.executable, *sys.orig_argv[1:]],
        processes=flags["processes"] or 1,
        drain_timeout=flags["drain_timeout"],
        health_file=flags["health_file"],
        log_level=flags["log_level"],
        is_quiet=is_quiet,
    )
    _end_application()
    os.chdir(directory)
    # An editable installation need not be on the path.
    path = [*map(str, sys.path), str(Path(__file__).parents[2])]
    environment = {**os.environ, PLAN_VARIABLE: json.dumps(dataclasses.asdict(plan)), _PATH_VARIABLE: ":".join(path)}
    # -S skips `sitecustomize`, which is part of the application. The original arguments are there for `ps` and `pkill -f`.
    os.execve(sys.executable, [sys.executable, "-S", "-c", _PROGRAM, *plan.command], environment)


def _end_application() -> None:
    """Ends what would survive `execve`. The application's `atexit` functions are left to the children, which may need what they remove."""
    _exit.finish()
    for process in multiprocessing.active_children():
        process.kill()
    for timer in (signal.ITIMER_REAL, signal.ITIMER_VIRTUAL, signal.ITIMER_PROF):
        signal.setitimer(timer, 0)
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()


def _first_directory() -> str:
    """Returns the directory in which the command was started, although the application's settings may have changed it since.

    Python does not record it, but has used it to make the script's path and the first entries of `sys.path` absolute.
    """
    main = sys.modules["__main__"]
    is_module = getattr(main, "__spec__", None) is not None
    script: str = getattr(main, "__file__", "")
    if not is_module and script.endswith(os.sep + sys.argv[0]):
        return script.removesuffix(sys.argv[0])
    for entries in ([*_hook_directories(), *_python_path()], _python_path()):
        for candidate in (os.getcwd(), *map(str, sys.path)):
            resolved = _resolved(entries, candidate)
            if os.path.isdir(candidate) and _precedes_library([candidate, *resolved] if is_module else resolved):
                return candidate
    return os.getcwd()


def _restore_hook(directory: str) -> None:
    """A launcher such as `opentelemetry-instrument` puts a `sitecustomize` first on PYTHONPATH, and the children need it too.

    That module may remove itself from the variable, so as to stay out of the application's subprocesses. It does so again in each child.
    """
    if removed := [each for each in _hook_directories() if each not in _resolved(_python_path(), directory)]:
        os.environ["PYTHONPATH"] = os.pathsep.join([*removed, *_python_path()])


def _hook_directories() -> list[str]:
    """Returns the entry of the original PYTHONPATH from which `sitecustomize` was loaded, if there is one."""
    file = getattr(sys.modules.get("sitecustomize"), "__file__", None)
    return [os.path.dirname(file)] if file and os.path.dirname(file) in _before_library() else []


def _python_path() -> list[str]:
    return os.environ["PYTHONPATH"].split(os.pathsep) if os.environ.get("PYTHONPATH") else []


def _resolved(entries: list[str], directory: str) -> list[str]:
    """Returns what Python makes of these entries of PYTHONPATH when it starts in this directory."""
    return list(dict.fromkeys(os.path.abspath(os.path.join(directory, each)) for each in entries))


def _precedes_library(entries: list[str]) -> bool:
    before = _before_library()
    return before[len(before) - len(entries) :] == entries


def _before_library() -> list[str]:
    """The standard library's entries in `sys.path` begin with an archive such as python312.zip."""
    end = next((place for place, each in enumerate(sys.path) if Path(each).match("python3*.zip")), 0)
    return sys.path[:end]
