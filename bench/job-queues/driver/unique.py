"""Measures bulk enqueues of unique jobs beside BullMQ, and prints Markdown. Exits with 1 if a case fails."""

import argparse
import itertools
import statistics
import subprocess
import sys
from collections import defaultdict

import hqueue_sdk
from cases import Figures
from history import STORES
from paths import DATA, SOURCE
from processes import Failure, Processes
from tables import table
from unique_case import measure_bullmq, measure_hqueue
from wording import MIN_ROUNDS, ratio, rounded

CASES = ["equal", "different"]
PEER = "bullmq"
# The title, the figure and the unit of each row that only HQueue has.
OWN_ROWS = [
    ("Slowest start of the other task", "slowest_start_ms", " ms"),
    ("Median time from a job's end until `wait` returns", "wait_ms", " ms"),
    ("Broker's peak memory", "memory_mib", " MiB"),
]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run unique", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"some of {', '.join(CASES)}; default: all")
    parser.add_argument("--store", choices=STORES, help="default: both")
    parser.add_argument("--jobs", type=int, default=1_000_000, metavar="N", help="default: %(default)s")
    parser.add_argument("--rounds", type=int, default=MIN_ROUNDS, metavar="N", help="default: %(default)s")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    if min(options.jobs, options.rounds) < 1:
        parser.error("--jobs and --rounds must be at least 1")
    return options


def measure(case: str, system: str, jobs: int) -> Figures:
    with Processes(DATA) as processes:
        figures = measure_bullmq(processes, case, jobs) if system == PEER else measure_hqueue(processes, case, jobs, system)
    print(f"{case} on {system}: {figures}", file=sys.stderr)
    return figures


def column(own: list[Figures], peer: list[Figures]) -> dict[str, str]:
    def median(rounds: list[Figures], figure: str) -> str:
        return rounded(statistics.median(figures[figure] for figures in rounds))

    return {
        "Enqueues per second": median(own, "per_second"),
        "BullMQ, synced": median(peer, "per_second"),
        "Over BullMQ": ratio([ours["per_second"] / theirs["per_second"] for ours, theirs in zip(own, peer, strict=True)]),
        **{title: median(own, figure) + unit for title, figure, unit in OWN_ROWS},
    }


def main() -> int:
    options = parse_options()
    stores = [options.store] if options.store else list(STORES)
    cases = options.cases or CASES
    parts = ["node", "redis", "postgres"] if "postgres" in stores else ["node", "redis"]
    if subprocess.call([SOURCE / "install", *parts], stdout=sys.stderr) != 0:
        sys.exit("cannot install the programs")
    rounds: dict[tuple[str, str], list[Figures]] = defaultdict(list)
    for _, case, system in itertools.product(range(options.rounds), cases, [*stores, PEER]):
        rounds[case, system].append(measure(case, system, options.jobs))
    columns = {f"{STORES[store]}, {case}": column(rounds[case, store], rounds[case, PEER]) for store in stores for case in cases}
    rows = next(iter(columns.values()))
    print(table(list(columns), [[row, *(cells[row] for cells in columns.values())] for row in rows]))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failure, hqueue_sdk.Error) as failure:
        sys.exit(str(failure))
    except KeyboardInterrupt:
        sys.exit("interrupted")
