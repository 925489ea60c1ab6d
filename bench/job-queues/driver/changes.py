"""Measures cancelling, listing and retrying jobs in a large backlog, and prints Markdown. Exits with 1 if a case fails."""

import argparse
import itertools
import subprocess
import sys
import time

import change_case
import hqueue_sdk
from history import STORES
from history_bed import Broker
from paths import DATA, SOURCE
from processes import Failure, Processes
from tables import table

# The title of each case, and its number of keys. No backlog has a billion jobs.
CASES = {"customers": ("1,000 keys", 1000), "unique": ("unique keys", 10**9)}
# The worker would finish a smaller backlog before the last step.
MIN_JOBS = 10_000


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run changes", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"some of {', '.join(CASES)}; default: all")
    parser.add_argument("--store", choices=STORES, help="default: both")
    parser.add_argument("--jobs", type=int, default=1_000_000, metavar="N", help="queued jobs; default: %(default)s")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    if options.jobs < MIN_JOBS:
        parser.error(f"a case needs at least {MIN_JOBS} jobs")
    return options


def main() -> int:
    options = parse_options()
    stores = [options.store] if options.store else list(STORES)
    parts = ["node", "postgres"] if "postgres" in stores else ["node"]
    if subprocess.call([SOURCE / "install", *parts], stdout=sys.stderr) != 0:
        sys.exit("cannot install the programs")
    columns: dict[str, dict[str, str]] = {}
    has_failed = False
    for store, name in itertools.product(stores, options.cases or CASES):
        title, keys = CASES[name]
        column = columns.setdefault(f"{STORES[store]}, {title}", {})
        began = time.monotonic()
        try:
            with Processes(DATA) as processes:
                for row, cell in change_case.figures(Broker(processes, store), options.jobs, keys):
                    print(f"{name} on {store}, after {time.monotonic() - began:.0f} s: {row} | {cell}", file=sys.stderr)
                    column[row] = cell
        except (Failure, hqueue_sdk.Error) as failure:
            print(f"{name} on {store}: {failure}", file=sys.stderr)
            has_failed = True
    rows = max(columns.values(), key=len)
    print(table(list(columns), [[row, *(column.get(row, "failed") for column in columns.values())] for row in rows]))
    return 1 if has_failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
