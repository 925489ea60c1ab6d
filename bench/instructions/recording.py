"""Runs a shape against a broker under callgrind."""

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import hqueue_sdk
from shapes import Shape

VALUE = b"x" * 1024
# These sweeps open the connections and grow the broker's windows and buffers.
WARM_UP_SWEEPS = 12
# Valgrind translates all code again when instrumentation starts. The first sweeps are then slow, and would count more timers.
TRANSLATION_SWEEPS = 2
# The broker runs about 50 times slower under callgrind.
TIMEOUT_SECONDS = 120
# One pool of listener threads, instead of one for each of 128 subscribers.
LISTENER_THREADS = 16


class Load:
    """The queues of a shape, each with a producer and an attached subscriber."""

    def __init__(self, client: hqueue_sdk.Client, shape: Shape) -> None:
        self._shape = shape
        self._delivered = threading.Semaphore(0)
        queues = [client.ensure_queue(f"q{number}", partitions=shape.partitions, ttl=86400) for number in range(shape.queues)]
        for queue in queues:
            queue.subscribe_batch("s", self._receive, start="earliest")
        self._producers = [queue.producer() for queue in queues]

    def run(self, sweeps: int) -> None:
        for _ in range(sweeps):
            self._sweep()

    def _receive(self, messages: list[hqueue_sdk.Message]) -> None:
        self._delivered.release(len(messages))

    def _sweep(self) -> None:
        puts = []
        for producer in self._producers:
            for partition in range(self._shape.partitions):
                for _ in range(self._shape.batch_size):
                    puts.append(producer.send("t", VALUE, partition=partition))
        for put in puts:
            put.result()
            if not self._delivered.acquire(timeout=TIMEOUT_SECONDS):
                raise TimeoutError("a message was not delivered")


def record(shape: Shape, profile: Path) -> None:
    """Writes the profile of the shape's sweeps, without the broker's start and the warm-up."""
    with tempfile.TemporaryDirectory(prefix="hqueue-bench-") as name:
        directory = Path(name)
        with running_broker(directory) as broker:
            url = wait_for_url(broker, directory / "log")
            with hqueue_sdk.connect(url, timeout=TIMEOUT_SECONDS, max_concurrency=LISTENER_THREADS) as client:
                load = Load(client, shape)
                load.run(WARM_UP_SWEEPS)
                tell_callgrind(broker, directory, "instrumentation", "on")
                load.run(TRANSLATION_SWEEPS)
                tell_callgrind(broker, directory, "zero")
                load.run(shape.sweeps)
                tell_callgrind(broker, directory, "dump")
        # Callgrind numbers its dumps.
        shutil.move(directory / "profile.1", profile)


@contextlib.contextmanager
def running_broker(directory: Path) -> Iterator[subprocess.Popen[bytes]]:
    valgrind = ["valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes"]
    files = [f"--callgrind-out-file={directory}/profile", f"--vgdb-prefix={directory}/vgdb"]
    hqueue = [os.environ["HQUEUE_BIN"], "standalone", "--data", f"{directory}/data", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
    # Without this variable the broker sets it and executes itself again, which leaves valgrind behind.
    environment = os.environ | {"MALLOC_ARENA_MAX": "8"}
    with (directory / "log").open("wb") as log:
        # In its own session the broker outlives Ctrl-C, so that the client can close.
        broker = subprocess.Popen([*valgrind, *files, *hqueue], env=environment, stdout=log, stderr=log, start_new_session=True)
    try:
        yield broker
    finally:
        broker.kill()
        broker.wait()


def wait_for_url(broker: subprocess.Popen[bytes], log: Path) -> str:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while broker.poll() is None and time.monotonic() < deadline:
        if serving := re.search(r"serving on (127\.0\.0\.1:\d+)\D", log.read_text()):
            return f"hqueue://{serving[1]}"
        time.sleep(0.1)
    raise RuntimeError(f"the broker did not start:\n{log.read_text()}")


def tell_callgrind(broker: subprocess.Popen[bytes], directory: Path, *command: str) -> None:
    # With --max-invoke-ms=0, vgdb waits for the broker's next timer instead of waking it with ptrace, which containers often forbid.
    vgdb = ["vgdb", f"--pid={broker.pid}", f"--vgdb-prefix={directory}/vgdb", "--max-invoke-ms=0"]
    subprocess.run([*vgdb, *command], capture_output=True, timeout=TIMEOUT_SECONDS, check=True)
