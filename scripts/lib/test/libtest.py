#!/usr/bin/env python3
"""A Cargo runner that gives each Rust test a deadline: libtest.py PROGRAM [ARGUMENT...]

The tests of a program share servers, so they stay in one process, whose events show when each test starts and ends. A test that
passes its deadline is reported at once. The process is killed when only such tests are left.
"""

import json
import os
import queue
import re
import sys
import time
from contextlib import suppress
from pathlib import Path
from xml.etree import ElementTree

from processes import POLL_SECONDS, Process, say, scale

# A hang is reported within three minutes. Other tests stay far below this, also on two busy cores.
DEADLINE = float(os.environ.get("HQUEUE_TEST_DEADLINE", "170")) * scale()
# Besides a run of the slow tests with --ignored, these get three times as long. Each is the start of "PROGRAM TEST".
LONG_TESTS = (
    # It runs every command of the manual.
    "docs commands::every_command_",
    # They compute several simulated clusters each, which takes minutes if other work shares two cores with them.
    "hqueue_broker simulation::",
    # They check a model after every event, and eight of them share the cores.
    "hqueue_delivery tests::random::",
    "hqueue_delivery tests::shares::",
    # At a larger scale they make about 25,000 cuts instead of 300, and each cut has a deadline of its own.
    "log torn_tail::at_every_byte_",
    # It has a deadline of its own.
    "hbase conformance::hbase::limits::a_thousand_partitions",
    # They compile the generated code from scratch, while seven other tests share the cores.
    "languages cpp::by_hand",
    "languages java::by_hand",
    # They start an HBase of their own, or take brokers through many failovers.
    "hbase managed::",
    "hbase operators::",
    "postgres history::",
    "postgres outbox::history::",
    # One registers 500 subscribers and the other migrates 14 directories, which takes two minutes on busy cores.
    "postgres endpoints::after_a_handover_an_endpoint_also",
    "postgres migrate::fixtures::the_other_fixtures",
)
# Between the end of one test and the start of the next, it can seem that only overdue tests are left.
QUIET_SECONDS = 3
# A server that a test has started may write to the same line.
EVENT = re.compile(r'\{ "type": "(?:suite|test)", .*')


class Results:
    def __init__(self, program: str, is_slow: bool) -> None:
        self.program = program
        self.is_slow = is_slow
        self.planned = 0
        self.ignored = 0
        self.started: dict[str, float] = {}
        self.seconds: dict[str, float] = {}
        self.failed: set[str] = set()
        self.last_event = time.monotonic()

    def read(self, line: str) -> None:
        match = EVENT.search(line)
        try:
            event = json.loads(match.group() if match else "")
        except ValueError:
            say(line)
            return
        self.last_event = time.monotonic()
        name = event.get("name")
        if event["type"] == "suite":
            self.planned = event.get("test_count", self.planned)
        elif event["event"] == "started":
            self.started[name] = self.last_event
        elif event["event"] == "ignored":
            self.started.pop(name, None)
            self.ignored += 1
        elif event["event"] in ("ok", "failed"):
            self.seconds[name] = self.last_event - self.started.pop(name, self.last_event)
            if event["event"] == "failed":
                self.fail(name, f"failed\n{event.get('stdout', '')}{event.get('message', '')}")

    def fail(self, name: str, reason: str) -> None:
        self.failed.add(name)
        say(f"test {self.program} {name} {reason}")

    def check_deadlines(self) -> None:
        for name, started in self.started.items():
            is_long = self.is_slow or f"{self.program} {name}".startswith(LONG_TESTS)
            deadline = DEADLINE * (3 if is_long else 1)
            if name not in self.failed and time.monotonic() - started > deadline:
                self.fail(name, f"has not ended within {deadline:g} s")

    def is_stuck(self) -> bool:
        patience = QUIET_SECONDS if self.started else DEADLINE
        return self.started.keys() <= self.failed and time.monotonic() - self.last_event > patience

    def conclude(self, code: int) -> None:
        for name, started in self.started.items():
            self.seconds[name] = time.monotonic() - started
            if name not in self.failed:
                self.fail(name, f"was running when the program ended with {code}")
        not_run = self.planned - self.ignored - len(self.seconds)
        if self.seconds or not_run:
            passed = len(self.seconds.keys() - self.failed)
            say(f"{self.program}: {passed} passed, {len(self.failed)} failed, {self.ignored} ignored, {not_run} not run")

    def write_junit(self, directory: Path) -> None:
        suite = ElementTree.Element("testsuite", name=self.program)
        for name, seconds in self.seconds.items():
            case = ElementTree.SubElement(suite, "testcase", classname=self.program, name=name, time=f"{seconds:.3f}")
            if name in self.failed:
                ElementTree.SubElement(case, "failure")
        ElementTree.ElementTree(suite).write(directory / f"{self.program}-{os.getpid()}.xml")


def run_tests(command: list[str]) -> int:
    results = Results(Path(command[0]).name.rpartition("-")[0], "--ignored" in command)
    lines: queue.SimpleQueue[str] = queue.SimpleQueue()
    # Only the JSON format reports the start of a test, and a stable libtest offers it only with this variable.
    process = Process([*command, "-Zunstable-options", "--format=json"], {"RUSTC_BOOTSTRAP": "1"}, lines.put)
    try:
        while process.is_running() and not results.is_stuck():
            with suppress(queue.Empty):
                results.read(lines.get(timeout=POLL_SECONDS))
            results.check_deadlines()
    finally:
        code = process.finish()
    while not lines.empty():
        results.read(lines.get())
    results.conclude(code)
    if reports := os.environ.get("HQUEUE_TEST_REPORTS"):
        results.write_junit(Path(reports))
    return int(code != 0 or bool(results.failed))


def run_doctests(command: list[str]) -> int:
    """They share one deadline. The one that hangs is named by rustdoc, or by libtest's notice after 60 s."""
    process = Process(command, {}, say)
    deadline = time.monotonic() + DEADLINE
    while process.is_running() and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    if process.is_running():
        say(f"a doctest has not ended within {DEADLINE:g} s")
    return int(process.finish() != 0)


if __name__ == "__main__":
    try:
        # Rustdoc gives every program this name.
        sys.exit((run_doctests if Path(sys.argv[1]).name == "rust_out" else run_tests)(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(130)
