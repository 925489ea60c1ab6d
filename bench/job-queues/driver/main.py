"""Measures HQueue beside job queues, and prints Markdown. Exits with 1 if a measurement is void."""

import argparse
import os
import subprocess
import sys
from pathlib import Path

import tables
from cases import STAGES
from paths import DATA, INSTALLED, SOURCE
from processes import Processes
from rounds import Rounds
from systems import SYSTEMS, System, with_other_builds

# With five rounds, two disturbed ones do not decide the median.
DEFAULT_ROUNDS = 5
# A few dozen jobs per measurement show that a system works.
SHORT_SCALE = 0.1
# A longer pause of its worker would make HQueue's SDK wait before it runs the next job.
MAX_SCALE = 3


def parse_systems(text: str) -> list[System]:
    names = text.split(",")
    if unknown := set(names) - {system.name for system in SYSTEMS}:
        raise argparse.ArgumentTypeError(f"no system is called {', '.join(sorted(unknown))}")
    return [system for system in SYSTEMS if system.name in names]


def parse_build(text: str) -> Path:
    build = Path(text)
    if not (build.is_file() and os.access(build, os.X_OK)):
        raise argparse.ArgumentTypeError(f"there is no broker at {build}")
    return build


def parse_options() -> argparse.Namespace:
    names = ", ".join(system.name for system in SYSTEMS)
    parser = argparse.ArgumentParser("bench/run job-queues", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("--systems", type=parse_systems, default=SYSTEMS, metavar="LIST", help=f"some of {names}; default: all")
    parser.add_argument("--history", action="store_true", help="compare HQueue with itself under `--history none`, instead of with peers")
    parser.add_argument("--other", type=parse_build, action="append", default=[], metavar="PATH", help="another hqueue; repeatable")
    parser.add_argument("--rounds", type=int, metavar="N", help=f"default: {DEFAULT_ROUNDS}, or 1 with --short")
    parser.add_argument("--scale", type=float, metavar="FACTOR", help=f"make each measurement this many times as long, up to {MAX_SCALE}")
    parser.add_argument("--short", action="store_true", help="a smoke test; its figures mean nothing")
    parser.add_argument("--json", type=Path, default=INSTALLED / "rounds.json", metavar="FILE", help="every round; default: %(default)s")
    parser.add_argument("--dir", type=Path, default=DATA, help="where the servers keep their data; default: %(default)s")
    options = parser.parse_args()
    options.systems = [side for system in options.systems for side in with_other_builds(system, options.other)]
    if options.history:
        own = [system for system in options.systems if system.store.is_hqueue]
        options.systems = [side for system in own for side in (system, system.without_history())]
    if options.rounds is None:
        options.rounds = 1 if options.short else DEFAULT_ROUNDS
    if options.scale is None:
        options.scale = SHORT_SCALE if options.short else 1
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if not 0 < options.scale <= MAX_SCALE:
        parser.error(f"--scale must be above 0 and at most {MAX_SCALE}")
    for needed in (options.dir, options.json.parent):
        if not needed.is_dir():
            parser.error(f"there is no directory {needed}")
    return options


def install(systems: list[System]) -> None:
    parts = {part for system in systems for part in (*system.program.needs, *system.store.needs)}
    if subprocess.call([SOURCE / "install", *sorted(parts)], stdout=sys.stderr) != 0:
        sys.exit("cannot install the systems")


def main() -> int:
    options = parse_options()
    install(options.systems)
    with Processes(options.dir) as processes:
        rounds = Rounds(processes, options.scale)
        for system in options.systems:
            rounds.add(system)
        for cases in STAGES:
            rounds.warm_up(cases)
            for number in range(1, options.rounds + 1):
                rounds.run_round(number, cases)
                rounds.results.write(options.json)
    print(f"every round is in {options.json}", file=sys.stderr)
    print(tables.markdown(rounds.results, options.systems))
    return 1 if rounds.results.void else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
