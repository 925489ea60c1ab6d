"""Adapter processes, and checks on what they print and what the brokers store."""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import hqueue_sdk
from hqueue_sdk import testing

HERE = Path(__file__).resolve().parent.parent
TIMEOUT = 60
ADAPTERS = {
    "rust": [os.environ.get("HQUEUE_RUST_ADAPTER", HERE / "../../target/debug/examples/conformance")],
    "java": [HERE / "java/adapter"],
    "python": [sys.executable, "-X", "utf8", HERE / "python/adapter.py"],
    "go": [HERE / "go/adapter"],
    "typescript": [HERE / "typescript/adapter"],
}


def wait(what, condition):
    deadline = time.monotonic() + TIMEOUT
    pause = 0.01
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(pause)
        pause = min(1.5 * pause, 0.1)
    return result


class Adapter:
    def __init__(self, language, arguments, environment):
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("HQUEUE_")}
        self.lines = []
        self.log = []
        self.process = subprocess.Popen(
            [*ADAPTERS[language], *map(str, arguments)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=inherited | {name: str(value) for name, value in environment.items()},
            encoding="utf-8",
            start_new_session=True,
        )
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()
        self.log_reader = threading.Thread(target=self._read_log, daemon=True)
        self.log_reader.start()

    def _read(self):
        for line in self.process.stdout:
            self.lines.append(line.split())

    def _read_log(self) -> None:
        for line in self.process.stderr:
            self.log.append(line.rstrip())

    def logged(self, *words: str) -> list[str]:
        """The log lines that contain all of the words."""
        return [line for line in list(self.log) if all(word in line for word in words)]

    def send(self, lines):
        self.process.stdin.writelines(f"{line}\n" for line in lines)
        self.process.stdin.flush()

    def said(self, event):
        """The remaining words of each line that starts with `event`."""
        return [line[1:] for line in list(self.lines) if line[0] == event]

    def values(self, event):
        return [words[0] for words in self.said(event)]

    def wait_for(self, event, *values):
        def is_printed():
            has_ended = not self.reader.is_alive()
            found = set(values) <= set(self.values(event)) if values else self.said(event)
            assert found or not has_ended, f"the adapter ended before {event}: {self.lines[-5:]}"
            return found

        wait(f"{event} {values[:5]}", is_printed)

    def finish(self, lines=(), status=0):
        """Sends the last input, and waits for the exit. A status of None allows any."""
        if not self.process.stdin.closed:
            with contextlib.suppress(BrokenPipeError):
                self.send(lines)
                self.process.stdin.close()
        code = self.process.wait(TIMEOUT)
        self.reader.join(TIMEOUT)
        self.log_reader.join(TIMEOUT)
        assert status in (None, code), self.lines[-5:]
        return self

    def close(self):
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        print(*self.process.args[-4:], "printed last:", *(" ".join(line)[:200] for line in self.lines[-30:]), sep="\n")
        print("and logged last:", *self.log[-40:], sep="\n")


class Broker(testing.Broker):
    def rows(self, *arguments):
        return [json.loads(line) for line in self.run(*arguments, "--format", "json").splitlines()]

    def connect(self) -> hqueue_sdk.Client:
        """Starting the `hqueue` command costs far more CPU than a call, so the most frequent steps use a client."""
        return hqueue_sdk.connect(self.url, tls=False, token="")

    def create_queue(self, name: str, partitions: int = 1) -> None:
        with self.connect() as client:
            client.ensure_queue(name, partitions=partitions, ttl=86400)

    def put(self, *values, flags=()):
        self.run("put", "q", "--topic", "t", *flags, *values)

    def put_to_each(self, partitions: int, pattern: str) -> list[str]:
        """Puts `pattern`, formatted with the partition's number, into each partition, and returns the values."""
        values = [pattern.format(partition) for partition in range(partitions)]
        with self.connect() as client:
            for partition, value in enumerate(values):
                client.queue("q").put("t", value, partition=partition)
        return values

    def values(self) -> list[str]:
        return [row["value"] for row in self.rows("scan", "q")]

    def drop_queue(self) -> None:
        self.run("disable", "q")
        self.run("drop", "q", "--yes")

    def add_subscriber(self, *flags):
        self.run("add_subscriber", "q", "s", "--from", "earliest", "--retry-min", "50ms", "--retry-max", "200ms", *flags)

    def subscription(self):
        return self.rows("status", "q")[0]["subscriptions"][0]

    def wait_until_consumed(self, subscriber: str = "s") -> None:
        """The lag of a subscriber that is still opening its partitions is 0 too, but not exact."""
        with self.connect() as client:
            wait("no lag", lambda: (lag := client.queue("q").lag(subscriber)).exact and lag.messages == 0)

    def close(self):
        print("the broker logged last:", *(self.directory / "log").read_text().splitlines()[-30:], sep="\n")
        super().close()


Own = Callable[[Any], Any]
Start = Callable[..., Adapter]
Join = Callable[[], Broker]


def freeze(program: Adapter | Broker) -> None:
    """The program's threads keep running for a moment after the signal, so this waits until all have stopped."""
    program.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, program.process.pid, os.WSTOPPED)


@contextlib.contextmanager
def frozen(program: Adapter | Broker) -> Iterator[None]:
    freeze(program)
    try:
        yield
    finally:
        program.process.send_signal(signal.SIGCONT)


def most_at_once(listener: Adapter) -> int:
    """The highest number of listener calls that ran at the same time."""
    return max(itertools.accumulate({"begin": 1, "done": -1}.get(line[0], 0) for line in list(listener.lines)))


def partition_of(key, partitions):
    hashed = 0xCBF29CE484222325
    for byte in key.encode():
        hashed = (hashed ^ byte) * 0x100000001B3 % 2**64
    return hashed % partitions


class Load:
    """Numbered messages over a few keys. A value is KEY.NUMBER."""

    KEYS = tuple(f"k{n}" for n in range(24))

    def __init__(self, producer):
        self.producer = producer
        self.values = []

    def send(self, count):
        numbers = range(len(self.values), len(self.values) + count)
        values = [f"{self.KEYS[n % len(self.KEYS)]}.{n}" for n in numbers]
        self.values += values
        self.producer.send(f"t {key_of(value)} {value}" for value in values)
        return values

    def check_stored(self, broker):
        """Each message is stored once, in the order of its key, and where its receipt says."""
        assert self.producer.said("error") == []
        stored = broker.rows("scan", "q")
        assert by_key(row["value"] for row in stored) == by_key(self.values)
        assert sorted(self.producer.said("ok")) == sorted([row["value"], str(row["partition"]), row["id"]] for row in stored)

    def check_consumed(self, listener):
        """A crash may repeat messages, but none overtakes an earlier one of its key."""
        assert by_key(dict.fromkeys(listener.values("done"))) == by_key(self.values)


def key_of(value):
    return value.split(".")[0]


def by_key(values):
    grouped = defaultdict(list)
    for value in values:
        grouped[key_of(value)].append(value)
    return grouped
