"""Enqueues for longer than the deduplication window, and prints Markdown. Exits with 1 if an enqueue fails or a job is missing."""

import argparse
import json
import sys
from dataclasses import asdict

import wording
from main import install
from processes import Failure
from sustained_case import SYSTEM, Outcome, sustain
from tables import table

# No delayed job becomes due, so the broker has to hold them all.
DELAYS_MS = {"ordinary": 0, "delayed": 3_600_000}
# The default of a queue's --dedup-window.
WINDOW_SECONDS = 120
SHORT_WINDOW_SECONDS = 6
PRODUCER_COLUMNS = ["Accepted in two minutes", "Per second", "Per second afterwards", "Producer CPU per job", "Failure"]
BROKER_COLUMNS = ["Accepted in all", "Stored", "Run meanwhile", "Broker CPU per job", "Worker CPU per job", "Broker's peak memory"]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run sustained", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", default=list(DELAYS_MS), metavar="CASE", help="ordinary or delayed; default: both")
    parser.add_argument("--short", action="store_true", help="a smoke test; its figures mean nothing")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(DELAYS_MS):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    return options


def per_job(cpu_seconds: float, jobs: int) -> str:
    return f"{wording.rounded(cpu_seconds * 1e6 / jobs)} µs" if jobs else ""


def producer_rows(case: str, outcome: Outcome, window_seconds: int) -> list[list[str]]:
    return [
        [
            f"{case.capitalize()}, {name}",
            f"{tally.in_window:,}",
            wording.rounded(tally.in_window / window_seconds),
            wording.rounded(tally.later_per_second),
            per_job(tally.cpu_seconds, tally.accepted),
            tally.failure or "none",
        ]
        for name, tally in outcome.tallies.items()
    ]


def broker_row(case: str, outcome: Outcome) -> list[str]:
    return [
        case.capitalize(),
        f"{outcome.accepted:,}",
        f"{outcome.stored:,}",
        f"{outcome.run:,}",
        per_job(outcome.broker_cpu_seconds, outcome.accepted),
        per_job(outcome.worker_cpu_seconds, outcome.run),
        f"{outcome.peak_mib:,.0f} MiB",
    ]


def main() -> int:
    options = parse_options()
    window_seconds = SHORT_WINDOW_SECONDS if options.short else WINDOW_SECONDS
    install([SYSTEM])
    exit_code = 0
    producers = []
    brokers = []
    for case in options.cases:
        outcome = sustain(DELAYS_MS[case], window_seconds)
        print(json.dumps({"case": case, **asdict(outcome)}), file=sys.stderr)
        producers.extend(producer_rows(case, outcome, window_seconds))
        brokers.append(broker_row(case, outcome))
        if outcome.stored != outcome.accepted or any(tally.failure for tally in outcome.tallies.values()):
            exit_code = 1
    print(table(PRODUCER_COLUMNS, producers), end="\n\n")
    print(table(BROKER_COLUMNS, brokers))
    return exit_code


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("interrupted")
