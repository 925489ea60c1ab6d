"""The application of the workers in these tests. Its jobs use files in the working directory."""

import time
from pathlib import Path

from hqueue_sdk.tasks import Tasks

# Long enough for a handover between brokers on a busy machine.
tasks = Tasks("jobs", retry_for=45)


@tasks.task
def ship(order: str) -> None:
    """Adds a line to the file of the order, and runs for as long as the file `hold` exists."""
    with Path(order).open("a") as file:
        file.write("started\n")
    while Path("hold").exists():
        time.sleep(0.05)
