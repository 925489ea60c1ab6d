"""Counts the jobs that run again after faults, and prints Markdown. Exits with 1 if a job is lost or a case is void."""

import argparse
import json
import multiprocessing
import shutil
import sys
from dataclasses import asdict
from functools import partial

import faults
from main import install
from paths import DATA, INSTALLED
from processes import Failure, Processes
from repeat_case import FLEET, WEBHOOK, Outcome, RepeatCase, Trial
from systems import HQUEUE, HQUEUE_ON_POSTGRES, SYNCED_REDIS
from tables import table

CASES = {
    "broker": RepeatCase("A standalone broker is killed", faults.StoreKilled, HQUEUE),
    "broker-200": RepeatCase("A standalone broker is killed, 200 workers", faults.StoreKilled, HQUEUE, FLEET),
    "failover": RepeatCase("One of two brokers is killed", faults.OneBrokerKilled, HQUEUE_ON_POSTGRES),
    "restart": RepeatCase("PostgreSQL restarts", faults.StoreRestarted, HQUEUE_ON_POSTGRES),
    "restart-200": RepeatCase("PostgreSQL restarts, 200 workers", faults.StoreRestarted, HQUEUE_ON_POSTGRES, FLEET),
    "restart-webhook": RepeatCase("PostgreSQL restarts, webhook", faults.StoreRestarted, HQUEUE_ON_POSTGRES, WEBHOOK),
    "promotion": RepeatCase("A synchronous standby is promoted", faults.StandbyPromoted, HQUEUE_ON_POSTGRES),
    "network": RepeatCase("Connections lose data and are reset", faults.DataLost, HQUEUE_ON_POSTGRES),
    "worker": RepeatCase("A worker is killed", faults.WorkerKilled, HQUEUE),
    "bullmq-redis": RepeatCase("BullMQ: Redis is killed", faults.StoreKilled, SYNCED_REDIS),
    "bullmq-restart": RepeatCase("BullMQ: Redis restarts", faults.StoreRestarted, SYNCED_REDIS),
    "bullmq-network": RepeatCase("BullMQ: connections lose data and are reset", faults.DataLost, SYNCED_REDIS),
    "bullmq-worker": RepeatCase("BullMQ: a worker is killed", faults.WorkerKilled, SYNCED_REDIS),
}
COLUMNS = ["Finished jobs that ran again", "Runs after a newer job of their key", "Overlapping runs", "Lost jobs", "Median pause"]
LOGS = INSTALLED / "repeats"


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run repeats", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("cases", nargs="*", default=list(CASES), metavar="CASE", help=f"some of {', '.join(CASES)}; default: all")
    parser.add_argument("--faults", type=int, default=20, metavar="N", help="the faults in each case; default: %(default)s")
    parser.add_argument("--parallel", type=int, default=1, metavar="N", help="run this many cases at once, which distorts the pauses")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no case is called {', '.join(sorted(unknown))}")
    if options.faults < 1 or options.parallel < 1:
        parser.error("--faults and --parallel must be at least 1")
    return options


def keep_logs(name: str, processes: Processes) -> None:
    kept = LOGS / name
    shutil.rmtree(kept, ignore_errors=True)
    kept.mkdir(parents=True)
    for file in processes.directory.iterdir():
        if file.suffix in (".log", ".report"):
            shutil.copy2(file, kept)


def measure(name: str, fault_count: int) -> Outcome | None:
    """Returns None if the case is void."""
    with Processes(DATA) as processes:
        try:
            outcome = Trial(CASES[name], processes).run(fault_count)
        except Failure as failure:
            print(f"{name}: {failure}", file=sys.stderr)
            return None
        finally:
            keep_logs(name, processes)
    print(json.dumps({"case": name, **asdict(outcome)}), file=sys.stderr)
    return outcome


def row(case: RepeatCase, outcome: Outcome | None) -> list[str]:
    if outcome is None:
        return [case.title, *["void"] * len(COLUMNS)]
    counts = outcome.counts
    backwards = f"{counts.backwards:,}" if case.store.is_hqueue else "no ordering"
    return [case.title, f"{counts.repeated:,}", backwards, f"{counts.overlapping:,}", f"{counts.lost:,}", f"{outcome.median_pause_seconds:.1f} s"]


def main() -> int:
    options = parse_options()
    cases = [CASES[name] for name in options.cases]
    install([case.producer() for case in cases])
    # Each case needs a new process, because `Processes` takes over the signal handlers.
    with multiprocessing.Pool(options.parallel, maxtasksperchild=1) as pool:
        outcomes = pool.map(partial(measure, fault_count=options.faults), options.cases, chunksize=1)
    print(f"the logs and every run are in {LOGS}", file=sys.stderr)
    print(table(COLUMNS, [row(case, outcome) for case, outcome in zip(cases, outcomes, strict=True)]))
    return 1 if any(outcome is None or outcome.counts.lost for outcome in outcomes) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
