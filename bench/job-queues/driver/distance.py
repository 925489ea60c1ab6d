"""Measures new workers and status calls on two brokers with a distant PostgreSQL, and prints Markdown. Exits with 1 if a case fails."""

import argparse
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator

from distance_bed import Clients, Cluster
from main import DEFAULT_ROUNDS
from paths import DATA, SOURCE
from processes import Failure, Processes
from tables import table
from wording import rounded

Figures = Iterator[tuple[str, float]]

WORKERS = 200
# A process for each worker would need gigabytes.
WORKER_PROCESSES = 10
# A slow broker must still finish, so that its figures can be reported.
ATTACH_SECONDS = 120
# Each waits for its answer, so this many can offer 500 lookups per second while one takes up to 80 ms.
POLLERS = 40
# One Python process would limit the rate.
POLLER_PROCESSES = 2
# The time between the calls of one poller, by the title of the phase.
LOOKUP_INTERVALS = {"500 lookups/s offered": POLLERS / 500, "Lookups without a pause": 0}
# A web application's pace: an enqueue usually ends before the next is due.
ENQUEUE_INTERVAL = 0.025
# It gives 200 enqueues, so 20 lie above the p90.
PHASE_SECONDS = 5
WARM_UP_SECONDS = 1


def attach(delay_ms: float) -> Figures:
    for _ in range(DEFAULT_ROUNDS):
        with Processes(DATA) as processes:
            cluster = Cluster(processes, delay_ms)
            fleet = [Clients(cluster, WORKERS // WORKER_PROCESSES) for _ in range(WORKER_PROCESSES)]
            earlier_warnings = cluster.warnings()
            began = time.monotonic()
            for workers in fleet:
                workers.begin("attach", seconds=ATTACH_SECONDS)
            if (active := sum(workers.result() for workers in fleet)) < WORKERS:
                raise Failure(f"only {active} workers have attached within {ATTACH_SECONDS} s")
            yield f"Seconds until {WORKERS} new workers are active", time.monotonic() - began
            yield "Warnings meanwhile", cluster.warnings() - earlier_warnings


def lookups(delay_ms: float) -> Figures:
    with Processes(DATA) as processes:
        cluster = Cluster(processes, delay_ms)
        producer = Clients(cluster, 1)
        pollers = [Clients(cluster, POLLERS // POLLER_PROCESSES) for _ in range(POLLER_PROCESSES)]
        job_ids = producer.run("finish_jobs")

        def measure(polling: list[Clients], interval: float, seconds: float = PHASE_SECONDS) -> tuple[list[float], list[float]]:
            """Returns the times of the enqueues, and those of the lookups."""
            for each in polling:
                each.begin("look_up", job_ids=job_ids, seconds=seconds, interval=interval)
            enqueues = producer.run("enqueue", seconds=seconds, interval=ENQUEUE_INTERVAL)
            return enqueues, [took for each in polling for took in each.result()]

        measure(pollers, 0, WARM_UP_SECONDS)
        for _ in range(DEFAULT_ROUNDS):
            alone, _ = measure([], 0)
            yield "Enqueues alone: median in ms", median_ms(alone)
            yield "Enqueues alone: p90 in ms", p90_ms(alone)
            for title, interval in LOOKUP_INTERVALS.items():
                enqueues, calls = measure(pollers, interval)
                yield f"{title}: lookups per second", len(calls) / PHASE_SECONDS
                yield f"{title}: p90 of a lookup in ms", p90_ms(calls)
                yield f"{title}: median of an enqueue in ms", median_ms(enqueues)
                yield f"{title}: p90 of an enqueue in ms", p90_ms(enqueues)
                yield f"{title}: that p90 relative to enqueues alone", p90_ms(enqueues) / p90_ms(alone)


def median_ms(seconds: list[float]) -> float:
    return 1000 * statistics.median(seconds)


def p90_ms(seconds: list[float]) -> float:
    return 1000 * sorted(seconds)[len(seconds) * 9 // 10]


CASES = {"attach": attach, "lookups": lookups}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run distance", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"some of {', '.join(CASES)}; default: all")
    parser.add_argument("--delay-ms", type=float, default=5, metavar="N", help="to PostgreSQL, in each direction; default: %(default)s")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    if not options.delay_ms >= 0:
        parser.error("--delay-ms must be at least 0")
    return options


def main() -> int:
    options = parse_options()
    if subprocess.call([SOURCE / "install", "postgres"], stdout=sys.stderr) != 0:
        return 1
    rows: defaultdict[str, list[float]] = defaultdict(list)
    has_failed = False
    for name in options.cases or CASES:
        try:
            for row, value in CASES[name](options.delay_ms):
                print(f"{name}: {row} | {rounded(value)}", file=sys.stderr)
                rows[row].append(value)
        except Failure as failure:
            print(f"{name}: {failure}", file=sys.stderr)
            has_failed = True
    cells = [[row, rounded(statistics.median(values)), f"{rounded(min(values))} to {rounded(max(values))}"] for row, values in rows.items()]
    print(table(["Median", "Range"], cells))
    return 1 if has_failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
