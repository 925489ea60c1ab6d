"""Measures how a backlog affects other jobs, and how fast it drains, and prints Markdown. Exits with 1 if a measurement is void."""

import argparse
import json
import os
import sys
from collections import defaultdict
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path

import backlog_mixes as mixes
from backlog_cases import (
    FAIRNESS_COLUMNS,
    ONE_TASK,
    STORES,
    SYSTEMS,
    Fairness,
    Setting,
    fairness,
)
from backlog_drain import SHAPES, drain_table
from held_jobs import HeldSizes, held_table
from main import DEFAULT_ROUNDS, install
from processes import Failure
from tables import table


@dataclass(frozen=True)
class Row:
    title: str
    columns: tuple[str, ...]
    """Rows with the same columns share a table."""
    measure: Callable[[Setting], Fairness | mixes.Newcomer | mixes.Shares]


ROWS = {
    **{system.name: Row(system.title, FAIRNESS_COLUMNS, partial(fairness, system)) for system in SYSTEMS},
    "newcomer": Row(f"{mixes.CUSTOMERS} customers", mixes.NEWCOMER_COLUMNS, mixes.newcomer),
    "crowd": Row(f"Customers with {mixes.JOBS_PER_CUSTOMER_IN_CROWD} jobs each", mixes.NEWCOMER_COLUMNS, mixes.newcomer_in_crowd),
    "videos": Row("Videos and thumbnails", mixes.SHARES_COLUMNS, mixes.shares),
}
CASES = [*ROWS, "drain", "held"]
# 10 s have 400 quiet jobs, whose p99 leaves out four. The drain takes a few seconds.
SIZES = {"jobs": [100_000, 1_000_000], "seconds": 10, "drain_jobs": 100_000, "rounds": DEFAULT_ROUNDS}
SHORT_SIZES = {"jobs": [10_000], "seconds": 1, "drain_jobs": 2000, "rounds": 1}
# A round takes a second or two. The idle time spans several runs of the broker's periodic work.
HELD_SIZES = HeldSizes(held_jobs=100_000, jobs_per_round=30_000, idle_seconds=10)
SHORT_HELD_SIZES = HeldSizes(held_jobs=2000, jobs_per_round=500, idle_seconds=1)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run backlogs", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", default=CASES, metavar="CASE", help=f"some of {', '.join(CASES)}; default: all")
    parser.add_argument("--jobs", type=int, nargs="+", metavar="N", help="the backlogs, except in drain and held; default: 100000 1000000")
    parser.add_argument("--drain-jobs", type=int, metavar="N", help="the backlog of drain; default: 100000")
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES), help="the shapes of drain; default: all")
    parser.add_argument("--store", choices=STORES, help="HQueue's store, except in held; default: both in drain, and otherwise log")
    parser.add_argument("--settle", type=float, default=0, metavar="SECONDS", help="wait once the backlog is stored; default: 0")
    parser.add_argument("--other", type=Path, metavar="PATH", help="another build of hqueue, which drain is compared with")
    parser.add_argument("--rounds", type=int, metavar="N", help=f"the rounds of drain and held; default: {DEFAULT_ROUNDS}")
    parser.add_argument("--short", action="store_true", help="a smoke test; its figures mean nothing")
    parser.set_defaults(**(SHORT_SIZES if parser.parse_args().short else SIZES))
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    if min(options.rounds, options.drain_jobs, *options.jobs) < 1 or options.settle < 0:
        parser.error("--jobs, --drain-jobs and --rounds must be at least 1, and --settle at least 0")
    if options.other and not (options.other.is_file() and os.access(options.other, os.X_OK)):
        parser.error(f"there is no broker at {options.other}")
    return options


def print_rows(options: argparse.Namespace) -> int:
    """Measures the selected cases of ROWS, and returns the exit code."""
    store = options.store or "log"
    exit_code = 0
    tables = defaultdict(list)
    for name, row in ROWS.items():
        if name not in options.cases:
            continue
        for jobs in options.jobs:
            try:
                measured = row.measure(Setting(STORES[store], jobs, options.settle, options.seconds))
            except Failure as failure:
                print(f"{name} with {jobs:,} jobs is void: {failure}", file=sys.stderr)
                exit_code = 1
                continue
            print(json.dumps({"case": name, "jobs": jobs, **asdict(measured)}), file=sys.stderr)
            tables[row.columns].append([row.title, f"{jobs:,}", *measured.cells()])
    for columns, rows in tables.items():
        print(table(["Backlog", *columns], rows), end="\n\n", flush=True)
    return exit_code


def main() -> int:
    options = parse_options()
    default_stores = list(STORES) if "drain" in options.cases else ["log"]
    stores = [options.store] if options.store else default_stores
    systems = [system for system in SYSTEMS if system.name in options.cases]
    install([*systems, *(replace(ONE_TASK, store=STORES[store]) for store in stores)])
    exit_code = print_rows(options)
    if "drain" in options.cases:
        for store in stores:
            print(drain_table(store, options.shapes, options.drain_jobs, options.rounds, options.other), end="\n\n", flush=True)
    if "held" in options.cases:
        print(held_table(SHORT_HELD_SIZES if options.short else HELD_SIZES, options.rounds))
    return exit_code


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("interrupted")
