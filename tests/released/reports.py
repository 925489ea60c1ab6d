"""Reads the results of a suite from JUnit XML and from the output of `go test -json`."""

import json
from collections import defaultdict
from collections.abc import Iterator
from enum import IntEnum
from pathlib import Path
from xml.etree import ElementTree


class Outcome(IntEnum):
    """If several results have the same name, the highest outcome counts."""

    SKIPPED = 0
    PASSED = 1
    FAILED = 2


# A test that has started counts as failed until it ends.
GO_ACTIONS = {"run": Outcome.FAILED, "fail": Outcome.FAILED, "pass": Outcome.PASSED, "skip": Outcome.SKIPPED}


def read_junit(report: Path) -> Iterator[tuple[str, Outcome]]:
    for case in ElementTree.parse(report).iter("testcase"):
        group = case.get("classname", "").rpartition(".")[2]
        # Node gives every test this class name. Its reports are named after the test files.
        if group == "test":
            group = report.stem
        name = f"{group} {case.get('name')}".strip()
        tags = {child.tag for child in case}
        if tags & {"failure", "error"}:
            yield name, Outcome.FAILED
        else:
            yield name, Outcome.SKIPPED if "skipped" in tags else Outcome.PASSED


def read_go(report: Path) -> Iterator[tuple[str, Outcome]]:
    """Also prints the output of each failure, which Go has written only to the report."""
    outcomes: dict[str, Outcome] = {}
    output: dict[str, list[str]] = defaultdict(list)
    for line in report.read_bytes().splitlines():
        event = json.loads(line)
        if event["Action"] == "build-output":
            print(event["Output"], end="")
        package = event.get("Package", "").rpartition("/")[2]
        name = f"{package} {event.get('Test', '')}".strip()
        output[name].append(event.get("Output", ""))
        # A package is a result of its own only if it did not compile or crashed. It then lacks the closing line of its tests.
        is_broken_package = event["Action"] == "fail" and "FAIL\n" not in output[package]
        if event["Action"] in GO_ACTIONS and ("Test" in event or is_broken_package):
            outcomes[name] = GO_ACTIONS[event["Action"]]
    for name, outcome in outcomes.items():
        if outcome is Outcome.FAILED:
            print("".join(output[name]), end="")
        yield name, outcome


def read(directory: Path) -> dict[str, Outcome]:
    outcomes: dict[str, Outcome] = {}
    for report in sorted(directory.iterdir()):
        reader = read_go if report.suffix == ".jsonl" else read_junit
        for name, outcome in reader(report):
            outcomes[name] = max(outcome, outcomes.get(name, outcome))
    return outcomes
