"""What the driver tells every program. bench/README.md describes the interface."""

import os
import sys

URL = os.environ["JOBS_URL"]
CONCURRENCY = int(os.environ["JOBS_CONCURRENCY"])
REPORT = os.environ["JOBS_REPORT"]


def is_producer() -> bool:
    return sys.argv[1] == "produce"
