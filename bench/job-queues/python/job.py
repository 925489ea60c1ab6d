"""The job that every worker runs, and the report of its times."""

import os
import queue
import threading
import time

from producer import now_us
from settings import REPORT

# Lines are written together, so that a job makes no system call for its report.
FLUSH_SECONDS = 0.02


class Report:
    def __init__(self) -> None:
        self.start()
        # Celery forks its workers, and a fork copies no threads.
        os.register_at_fork(after_in_child=self.start)

    def start(self) -> None:
        self.lines: queue.SimpleQueue[str] = queue.SimpleQueue()
        threading.Thread(target=self._write, daemon=True).start()

    def _write(self) -> None:
        with open(REPORT, "ab", buffering=0) as file:
            while True:
                lines = [self.lines.get()]
                time.sleep(FLUSH_SECONDS)
                lines.extend(self.lines.get() for _ in range(self.lines.qsize()))
                file.write("".join(lines).encode())


_report = Report()


def run_job(number: int, work_ms: int) -> None:
    started_us = now_us()
    if work_ms > 0:
        time.sleep(work_ms / 1000)
    _report.lines.put(f"{number} {started_us} {now_us()}\n")
