"""Where the programs are."""

import os
from pathlib import Path

SOURCE = Path(__file__).resolve().parent.parent
PEERS = Path(os.environ["HQUEUE_BENCH_CACHE"])
INSTALLED = PEERS / "job-queues"
# Unlike /tmp, /var/tmp is on a disk on most systems.
DATA = Path(os.environ.get("TMPDIR", "/var/tmp"))
