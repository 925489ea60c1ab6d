"""Measures delayed jobs and slow jobs beside BullMQ, and prints Markdown. Exits with 1 if a measurement is void."""

import argparse
import json
import os
import sys
from dataclasses import asdict, replace
from pathlib import Path

import tables
from cases import END_TO_END_EMPTY, end_to_end_rate, enqueue_rate
from main import install, parse_build
from paths import DATA, INSTALLED
from processes import Processes
from results import Results
from rounds import Rounds
from shape_contenders import DelayedJobs, Fleet, Shape, SlowJobs
from systems import (
    HQUEUE,
    HQUEUE_ON_POSTGRES,
    SYNCED_REDIS,
    System,
    go,
    node,
    with_other_builds,
)
from tables import Column
from wording import MIN_ROUNDS


def slow_jobs(name: str, fleet: Fleet, work_ms: int) -> Shape:
    title = f"Jobs of {work_ms} ms. Workers: {fleet.workers}. Slots of each: {fleet.slots_each:,}. Tasks: {fleet.tasks}"
    return Shape(name, fleet.figures, seconds=4, work_ms=work_ms, title=title, fleet=fleet, contender=SlowJobs)


# The seconds are chosen so that three rounds of all shapes but `cpu-10s` take about 6 minutes.
BULK = Shape("ordinary", enqueue_rate, seconds=1, callers=1, max_batch=250)
MANY_SLOTS = slow_jobs("slots", Fleet(slots_each=2000), work_ms=500)
LARGE_FLEET = Fleet(workers=100, slots_each=16, tasks=50)
SHAPES = [
    Shape("empty", end_to_end_rate, END_TO_END_EMPTY.seconds, title="Empty jobs, end to end"),
    replace(BULK, title="Bulk enqueues of ordinary jobs", pauses_worker=True),
    replace(BULK, name="delayed", title="Bulk enqueues of delayed jobs", contender=DelayedJobs),
    replace(BULK, name="one-key", title="Bulk enqueues of delayed jobs, all of one key", contender=DelayedJobs),
    replace(BULK, name="named", title="Bulk enqueues of delayed jobs, each with a name", contender=DelayedJobs),
    slow_jobs("cpu-50ms", Fleet(workers=200, slots_each=1, tasks=50), work_ms=50),
    slow_jobs("cpu-400ms", LARGE_FLEET, work_ms=400),
    # Three jobs per slot are the fewest that leave one between the first and the last.
    replace(slow_jobs("cpu-10s", LARGE_FLEET, work_ms=10_000), min_jobs_per_slot=3, warm_up_jobs=LARGE_FLEET.slots),
    MANY_SLOTS,
]

TYPESCRIPT = node("shapes-hqueue.ts")
RUST_WORKER = os.environ.get("HQUEUE_BENCH_RUST_WORKER")
RUST = replace(
    TYPESCRIPT,
    language="rust",
    worker_command=(os.path.abspath(RUST_WORKER or INSTALLED / "rust-worker"),),
    needs=("node",) if RUST_WORKER else ("node", "rust"),
)
BULLMQ = System("bullmq", "BullMQ, synced", node("shapes-bullmq.ts"), SYNCED_REDIS)
SYSTEMS = [
    System("log", "HQueue, TypeScript", TYPESCRIPT, HQUEUE),
    BULLMQ,
    System("postgres", "HQueue on PostgreSQL, TypeScript", TYPESCRIPT, HQUEUE_ON_POSTGRES),
    System("go-log", "HQueue, Go", go("hqueue"), HQUEUE),
    System("go-postgres", "HQueue on PostgreSQL, Go", go("hqueue"), HQUEUE_ON_POSTGRES),
    System("rust-log", "HQueue, Rust", RUST, HQUEUE),
    System("rust-postgres", "HQueue on PostgreSQL, Rust", RUST, HQUEUE_ON_POSTGRES),
]


def parse_options() -> argparse.Namespace:
    shapes = [shape.name for shape in SHAPES]
    systems = [system.name for system in SYSTEMS]
    epilog = "The broker is $HQUEUE_BIN and the Rust worker is $HQUEUE_BENCH_RUST_WORKER. Each is built if its variable is not set."
    parser = argparse.ArgumentParser("bench/run shapes", description=__doc__, epilog=epilog)
    parser.add_argument("shapes", nargs="*", default=shapes, metavar="SHAPE", help=f"some of {', '.join(shapes)}; default: all")
    parser.add_argument("--systems", default=",".join(systems), metavar="LIST", help="default: %(default)s")
    parser.add_argument("--other", type=parse_build, action="append", default=[], metavar="PATH", help="another hqueue; repeatable")
    parser.add_argument("--rounds", type=int, default=MIN_ROUNDS, metavar="N", help="default: %(default)s")
    parser.add_argument("--scale", type=float, default=1, metavar="FACTOR", help="make each measurement this many times as long")
    parser.add_argument("--no-install", action="store_true", help="use the programs and SDKs that the last run installed")
    parser.add_argument("--json", type=Path, default=INSTALLED / "shapes.json", metavar="FILE", help="every round; default: %(default)s")
    options = parser.parse_args()
    options.systems = options.systems.split(",")
    for kind, unknown in (("shape", set(options.shapes) - set(shapes)), ("system", set(options.systems) - set(systems))):
        if unknown:
            parser.error(f"no {kind} is called {', '.join(sorted(unknown))}")
    if options.rounds < 1 or not options.scale > 0:
        parser.error("--rounds must be at least 1, and --scale above 0")
    if not options.json.parent.is_dir():
        parser.error(f"there is no directory {options.json.parent}")
    if RUST_WORKER and not os.access(RUST_WORKER, os.X_OK):
        parser.error(f"there is no Rust worker at {RUST_WORKER}")
    return options


def systems_of(shape: Shape, names: list[str], other_builds: list[Path]) -> list[System]:
    fleet = shape.fleet
    variables: dict[str, int | str] = {"SHAPE": shape.name, "WORKERS": fleet.workers, "CONCURRENCY": fleet.slots_each, "TASKS": fleet.tasks}
    systems = []
    for system in SYSTEMS:
        program = system.program
        if system.name in names and (program.language == "typescript" or shape == MANY_SLOTS):
            for name, value in variables.items():
                program = program.with_variable(f"JOBS_{name}", value)
            systems += with_other_builds(replace(system, name=f"{shape.name}-{system.name}", program=program), other_builds)
    return systems


def measure(shape: Shape, systems: list[System], options: argparse.Namespace) -> Results:
    """Each shape has new servers, so that it does not inherit the jobs or the workers of another."""
    with Processes(DATA) as processes:
        rounds = Rounds(processes, options.scale, shape.contender)
        for system in systems:
            rounds.add(system)
        rounds.warm_up([shape])
        for number in range(1, options.rounds + 1):
            rounds.run_round(number, [shape])
    return rounds.results


def columns_of(shape: Shape) -> list[Column]:
    """The first column is compared with BullMQ."""
    columns = [Column("Jobs per second", shape, "per_second")]
    if shape.work_ms:
        columns.append(Column("Slots busy", shape, "busy_percent", "%"))
    if shape.fleet.workers > 1:
        server = Column("Server's CPU per job", shape, "server_cpu_us", " µs")
        return [server, Column("Of which PostgreSQL", shape, "database_cpu_us", " µs"), *columns]
    return columns


def markdown(shape: Shape, systems: list[System], results: Results) -> str:
    columns = columns_of(shape)
    [peer] = systems_of(shape, [BULLMQ.name], [])
    rows = []
    for system in systems:
        first, *others = (tables.median_cell(results, system, column) for column in columns)
        ratio = "" if system == peer else tables.ratio_cell(results, system, peer, columns[0])
        rows.append([system.title, first, ratio, *others])
    titles = [column.title for column in columns]
    titles.insert(1, "Over BullMQ")
    void = [f"`{name}` has no figures from this point on: {reason}." for name, reason in results.void.items()]
    return "\n\n".join([f"{shape.title}.", tables.table(titles, rows), *void])


def main() -> int:
    options = parse_options()
    shapes = [shape for shape in SHAPES if shape.name in options.shapes]
    plan = {shape: systems for shape in shapes if (systems := systems_of(shape, options.systems, options.other))}
    if not plan:
        sys.exit(f"Go and Rust take part only in the shape {MANY_SLOTS.name}")
    if not options.no_install:
        install([system for systems in plan.values() for system in systems])
    measured: dict[str, Results] = {}
    for shape, systems in plan.items():
        results = measure(shape, systems, options)
        measured[shape.name] = results
        options.json.write_text(json.dumps(measured, default=asdict, indent=1) + "\n")
        print(markdown(shape, systems, results), end="\n\n", flush=True)
    print(tables.environment(results))
    return 1 if any(results.void for results in measured.values()) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
