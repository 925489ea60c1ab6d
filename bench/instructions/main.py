"""Counts the broker's instructions per 1 KiB message with callgrind, and prints Markdown."""

import argparse
import signal
import sys
import tempfile
from pathlib import Path

import callgrind
import tables
from recording import record
from shapes import SHAPES


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/run instructions", description=__doc__, epilog="The broker is $HQUEUE_BIN, or the release build.")
    parser.add_argument("shapes", nargs="*", metavar="SHAPE", help=f"{', '.join(SHAPES)}; default: all")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep each profile as DIR/SHAPE.callgrind, for callgrind_annotate")
    options = parser.parse_args()
    for name in options.shapes:
        if name not in SHAPES:
            parser.error(f"no shape is called {name}: choose from {', '.join(SHAPES)}")
    return options


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGHUP, signal.default_int_handler)
    profiles = {}
    with tempfile.TemporaryDirectory(prefix="hqueue-bench-") as temporary:
        directory = options.keep or Path(temporary)
        directory.mkdir(parents=True, exist_ok=True)
        for name in options.shapes or SHAPES:
            print(f"counting {name}", file=sys.stderr)
            path = directory / f"{name}.callgrind"
            record(SHAPES[name], path)
            profiles[SHAPES[name]] = callgrind.read(path)
    print(tables.totals(profiles))
    print()
    print(tables.layers(profiles))


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("interrupted")
