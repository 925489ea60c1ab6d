"""`python -m hqueue_sdk.tasks`, the worker command."""

import argparse
import dataclasses
import os
import pkgutil
import sys
import traceback

from .._errors import Error
from .._scheduler import Scheduler
from .._subscriber import DEFAULT_CONCURRENCY
from . import _logs
from ._async_runner import AsyncRunner
from ._channel import CANNOT_RUN, Channel
from ._child import Child
from ._flags import add_flags
from ._launch import become_supervisor
from ._tasks import Tasks
from ._worker import Worker


def _main() -> int:
    flags = _parse()
    channel = Channel.inherited()
    if channel is None:
        become_supervisor(vars(flags))
    try:
        _work(channel, flags)
    except Error as error:
        print(f"error: {error}\n", end="", file=sys.stderr)
        return CANNOT_RUN
    except (Exception, SystemExit):  # noqa: BLE001 - importing the application can raise anything
        traceback.print_exc()
        return CANNOT_RUN
    return 0


def _parse() -> argparse.Namespace:
    description = "Runs tasks in supervised processes until SIGINT, SIGTERM or SIGHUP."
    parser = argparse.ArgumentParser(prog="python -m hqueue_sdk.tasks", description=description)
    parser.add_argument("paths", nargs="+", type=_path, metavar="MODULE:OBJECT", help="A Tasks object, such as shop.jobs:tasks.")
    add_flags(parser, "Run this many jobs at a time in each process, over all queues. Default: 16.")
    flags = parser.parse_intermixed_args()
    if os.name != "posix":
        parser.error("this command needs a POSIX system: call Tasks.run instead")
    return flags


def _path(text: str) -> str:
    module, _, name = text.partition(":")
    if not all(part.isidentifier() for part in f"{module}.{name}".split(".")):
        raise argparse.ArgumentTypeError(f"expected a form such as shop.jobs:tasks, not {text!r}")
    return text


def _load(path: str) -> Tasks:
    found = pkgutil.resolve_name(path)
    if not isinstance(found, Tasks):
        raise Error(f"{path} must be a Tasks object, not {type(found).__name__}")
    return found


def _work(channel: Channel, flags: argparse.Namespace) -> None:
    served = dict.fromkeys(_load(path) for path in flags.paths)
    _logs.configure(flags.log_level, flags.log_jobs)
    worker = Worker()
    runner = AsyncRunner()
    scheduler = Scheduler(flags.concurrency or DEFAULT_CONCURRENCY) if len(served) > 1 else None
    subscriptions = []
    for tasks in served:
        tasks._worker = worker
        subscription = tasks._subscription(runner, flags.concurrency, flags.drain_timeout, None)
        if flags.log_jobs:
            subscription = subscription.logging_jobs()
        subscriptions.append(dataclasses.replace(subscription, scheduler=scheduler))
    try:
        Child(channel, worker, flags.max_jobs).run(subscriptions)
    finally:
        runner.close()


if __name__ == "__main__":
    sys.exit(_main())
