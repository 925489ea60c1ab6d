"""The flags that `python -m hqueue_sdk.tasks` and Django's `hqueue_worker` share."""

import contextlib
from argparse import ArgumentParser, ArgumentTypeError

from .._dispatcher import MAX_CONCURRENCY
from ._logs import LEVELS


def add_flags(parser: ArgumentParser, concurrency_help: str) -> None:
    parser.add_argument("--processes", type=_positive, metavar="N", help="Run jobs in this many processes. Default: 1.")
    parser.add_argument("--concurrency", type=_concurrency, metavar="N", help=concurrency_help)
    parser.add_argument("--max-jobs", type=_positive, metavar="N", help="Replace a process after this many jobs. Default: never.")
    parser.add_argument(
        "--drain-timeout",
        type=_seconds,
        default=30.0,
        metavar="SECONDS",
        help="After a signal, wait this long for the running jobs. Default: %(default)g.",
    )
    parser.add_argument("--health-file", metavar="PATH", help="Touch this file every second while the worker can take jobs.")
    parser.add_argument("--log-level", type=str.lower, choices=LEVELS, help="Log from this level on. Default: as the application sets it.")
    parser.add_argument("--log-jobs", action="store_true", help="Log a line with the outcome and the duration of each job.")


def _positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise ArgumentTypeError(f"expected a positive integer, not {text!r}")
    return int(text)


def _concurrency(text: str) -> int:
    if _positive(text) > MAX_CONCURRENCY:
        raise ArgumentTypeError(f"expected at most {MAX_CONCURRENCY}: add processes for more")
    return int(text)


def _seconds(text: str) -> float:
    with contextlib.suppress(ValueError):
        if float(text) >= 0:
            return float(text)
    raise ArgumentTypeError(f"expected a number of seconds, at least 0, not {text!r}")
