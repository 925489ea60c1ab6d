"""Runs the mix from which the compiler learns which of the broker's code is hot: main.py BINARY [DIRECTORY]

Code that the mix never runs is optimised for size, so it covers each common path. It shares no program or shape with the benchmarks.
The work is fixed by the seed. Timing still varies, so two profiles are similar but not equal.
"""

import logging
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from random import Random

import jobs
import messages
import servers
import webhooks
from servers import Deployment, Site
from tally import TrainingFailed

SEED = 1
WORKLOADS: list[Callable[[Deployment, Random], None]] = [
    jobs.live,
    jobs.backlogs,
    jobs.long,
    jobs.failures,
    jobs.delays,
    messages.single_puts,
    messages.batches,
    messages.command_line,
    webhooks.signed,
]
# Each has its share of the full number of messages. Most of their code is the same, and all four should take about a minute on an idle machine.
DEPLOYMENTS = [(servers.on_log, 1.0), (servers.secured, 0.25), (servers.on_postgres, 0.5), (servers.pair_on_postgres, 0.15)]


def train(site: Site) -> None:
    random = Random(SEED)
    for deploy, share in DEPLOYMENTS:
        with deploy(site, share) as deployment:
            for workload in WORKLOADS:
                began = time.monotonic()
                print(f"training {deploy.__name__}: {workload.__module__}.{workload.__name__}", end="", flush=True)
                workload(deployment, random)
                print(f", {time.monotonic() - began:.1f} s")


def main(binary: str, profiles: str | None = None) -> None:
    # The settings of a real cluster or database must not reach the training.
    for name in [name for name in os.environ if name.startswith(("HQUEUE_", "PG"))]:
        del os.environ[name]
    # The SDK would log each job that fails on purpose.
    logging.getLogger("hqueue_sdk").setLevel(logging.CRITICAL)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="hqueue-training-") as directory:
        try:
            train(Site(Path(binary).resolve(), Path(directory), Path(profiles).resolve() if profiles else None))
        except TrainingFailed as failure:
            sys.exit(f"\nthe training has failed: {failure}")


if __name__ == "__main__":
    main(*sys.argv[1:])
