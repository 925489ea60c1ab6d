"""Measures how a backlog affects other jobs, and how fast it drains, and prints Markdown. Exits with 1 if a measurement is void."""

import argparse
import json
import os
import statistics
import sys
from dataclasses import asdict
from pathlib import Path

import wording
from backlog_cases import ONE_TASK, SYSTEMS, Fairness, drain_rate, fairness
from held_jobs import HeldSizes, held_table
from main import DEFAULT_ROUNDS, install
from processes import Failure
from tables import table

CASES = [*(system.name for system in SYSTEMS), "drain", "held"]
COLUMNS = ["Backlog", "Slots busy", "Quiet median", "Quiet p99", "Not started", "Peak memory"]
# The p99 of 400 quiet jobs leaves out four, and the drain takes a few seconds.
SIZES = {"jobs": [100_000, 1_000_000], "quiet_jobs": 400, "drain_jobs": 100_000, "rounds": DEFAULT_ROUNDS}
SHORT_SIZES = {"jobs": [10_000], "quiet_jobs": 40, "drain_jobs": 2000, "rounds": 1}
# A round takes a second or two. The idle time spans several runs of the broker's periodic work.
HELD_SIZES = HeldSizes(held_jobs=100_000, jobs_per_round=30_000, idle_seconds=10)
SHORT_HELD_SIZES = HeldSizes(held_jobs=2000, jobs_per_round=500, idle_seconds=1)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run backlogs", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", default=CASES, metavar="CASE", help=f"some of {', '.join(CASES)}; default: all")
    parser.add_argument("--jobs", type=int, nargs="+", metavar="N", help="the backlogs of 20 ms jobs; default: 100000 1000000")
    parser.add_argument("--settle", type=float, default=0, metavar="SECONDS", help="wait before the first quiet job; default: 0")
    parser.add_argument("--other", type=Path, metavar="PATH", help="another build of hqueue, which drain is compared with")
    parser.add_argument("--rounds", type=int, metavar="N", help=f"the rounds of drain and held; default: {DEFAULT_ROUNDS}")
    parser.add_argument("--short", action="store_true", help="a smoke test; its figures mean nothing")
    parser.set_defaults(**(SHORT_SIZES if parser.parse_args().short else SIZES))
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    if min(options.rounds, *options.jobs) < 1 or options.settle < 0:
        parser.error("--jobs and --rounds must be at least 1, and --settle at least 0")
    if options.other and not (options.other.is_file() and os.access(options.other, os.X_OK)):
        parser.error(f"there is no broker at {options.other}")
    return options


def cells(measured: Fairness) -> list[str]:
    waits = [measured.percentile(50), measured.percentile(99)]
    return [
        f"{measured.busy_share:.1%}",
        *("not started" if wait is None else f"{wait:,.0f} ms" for wait in waits),
        f"{measured.waits_ms.count(None)} of {len(measured.waits_ms)}",
        f"{measured.peak_mib:,.0f} MiB",
    ]


def drain_table(jobs: int, rounds: int, other: Path | None) -> str:
    brokers: dict[str, Path | None] = {"This build": None}
    if other:
        brokers["The other build"] = other.resolve()
    rates: dict[str, list[float]] = {name: [] for name in brokers}
    order = list(brokers)
    for _ in range(rounds):
        for name in order:
            rates[name].append(drain_rate(brokers[name], jobs))
            print(json.dumps({"case": "drain", "broker": name, "per_second": rates[name][-1]}), file=sys.stderr)
        # The order alternates, so that a drift in the machine's speed favours no build.
        order.reverse()
    rows = [[name, wording.rounded(statistics.median(values))] for name, values in rates.items()]
    if other and (ratio := wording.ratio([ours / theirs for ours, theirs in zip(*rates.values(), strict=True)])):
        rows.append(["This build / the other", ratio])
    return table(["Empty jobs per second"], rows)


def main() -> int:
    options = parse_options()
    systems = [system for system in SYSTEMS if system.name in options.cases]
    install([ONE_TASK, *systems])
    exit_code = 0
    rows = []
    for system in systems:
        for jobs in options.jobs:
            try:
                measured = fairness(system, jobs, options.quiet_jobs, options.settle)
            except Failure as failure:
                print(f"{system.name} with {jobs:,} jobs is void: {failure}", file=sys.stderr)
                exit_code = 1
                continue
            print(json.dumps({"case": system.name, "jobs": jobs, **asdict(measured)}), file=sys.stderr)
            rows.append([system.title, f"{jobs:,}", *cells(measured)])
    if rows:
        print(table(COLUMNS, rows), end="\n\n", flush=True)
    if "drain" in options.cases:
        print(drain_table(options.drain_jobs, options.rounds, options.other), end="\n\n", flush=True)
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
