"""Measures the time of a job's status and the size of the history, and prints Markdown. Exits with 1 if a state is wrong or a case fails."""

import argparse
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import history_lookups
import history_sizes
import hqueue_sdk
from history_bed import Broker
from paths import DATA, SOURCE
from processes import Failure, Processes
from tables import table

STORES = {"log": "Local log", "postgres": "PostgreSQL"}
SHORT_SIZES = {"jobs": [200, 400], "unbatched": 200, "letters": 200, "delayed": 200, "single": 50, "seconds": 6}


@dataclass(frozen=True)
class Case:
    columns: list[str]
    rows: Callable[[Broker, argparse.Namespace], Iterator[list[str]]]


CASES = {
    "finished": Case(history_lookups.COLUMNS, lambda broker, options: history_lookups.finished_jobs(broker, options.jobs)),
    "unbatched": Case(history_lookups.COLUMNS, lambda broker, options: history_lookups.unbatched_jobs(broker, options.unbatched)),
    "letters": Case(history_lookups.COLUMNS, lambda broker, options: history_lookups.dead_letters(broker, options.letters)),
    "delayed": Case(history_lookups.COLUMNS, lambda broker, options: history_lookups.delayed_jobs(broker, options.delayed)),
    "single": Case(history_sizes.SINGLE_COLUMNS, lambda broker, options: history_sizes.single_jobs(broker, options.single)),
    "webhooks": Case(history_sizes.SINGLE_COLUMNS, lambda broker, options: history_sizes.single_webhooks(broker, options.single)),
    "growth": Case(history_sizes.GROWTH_COLUMNS, lambda broker, options: history_sizes.growth(broker, options.ttl, options.seconds)),
}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run history", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"some of {', '.join(CASES)}; default: all")
    parser.add_argument("--store", choices=STORES, help="default: both")
    parser.add_argument("--jobs", type=int, nargs="+", default=[1_000_000, 10_000_000], metavar="N", help="finished jobs; default: %(default)s")
    parser.add_argument("--unbatched", type=int, default=100_000, metavar="N", help="jobs from single enqueues; default: %(default)s")
    parser.add_argument("--letters", type=int, default=100_000, metavar="N", help="dead letters; default: %(default)s")
    parser.add_argument("--delayed", type=int, default=100_000, metavar="N", help="jobs that are due together; default: %(default)s")
    parser.add_argument("--single", type=int, default=4000, metavar="N", help="jobs in `single` and `webhooks`; default: %(default)s")
    parser.add_argument("--ttl", type=int, default=10, metavar="SECONDS", help="the TTL in `growth`; default: %(default)s")
    parser.add_argument("--seconds", type=int, default=120, metavar="N", help="the duration of `growth`; default: %(default)s")
    parser.add_argument("--short", action="store_true", help="a smoke test; its figures mean nothing")
    if parser.parse_args().short:
        parser.set_defaults(**SHORT_SIZES)
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    if min(*options.jobs, options.unbatched, options.letters, options.delayed, options.single) < history_lookups.CALLERS:
        parser.error(f"a case needs at least {history_lookups.CALLERS} jobs")
    return options


def measure(case: Case, store: str, options: argparse.Namespace) -> Iterator[list[str]]:
    began = time.monotonic()
    with Processes(DATA) as processes:
        for cells in case.rows(Broker(processes, store), options):
            row = [STORES[store], *cells]
            print(f"after {time.monotonic() - began:.0f} s: {' | '.join(row)}", file=sys.stderr)
            yield row


def main() -> int:
    options = parse_options()
    stores = [options.store] if options.store else list(STORES)
    parts = ["node", "postgres"] if "postgres" in stores else ["node"]
    if subprocess.call([SOURCE / "install", *parts], stdout=sys.stderr) != 0:
        sys.exit("cannot install the programs")
    tables: dict[tuple[str, ...], list[list[str]]] = {}
    has_failed = False
    for store in stores:
        for name in options.cases or CASES:
            rows = tables.setdefault(tuple(CASES[name].columns), [])
            try:
                rows.extend(measure(CASES[name], store, options))
            except (Failure, hqueue_sdk.Error) as failure:
                print(f"{name} on {store}: {failure}", file=sys.stderr)
                has_failed = True
    print("\n\n".join(table(list(columns), rows) for columns, rows in tables.items()))
    return 1 if has_failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
