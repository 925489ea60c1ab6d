"""Checks that the tests of a suite that have failed are exactly those that are listed as expected differences."""

import argparse
import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import reports
from reports import Outcome

SUITES = ("api", "python", "celery", "go", "typescript", "java", "rust", "conformance")
# Every runner exits with this status when tests have failed. Any other failure means that it did not finish.
TESTS_FAILED = 1


def read_differences(file: Path, suite: str) -> dict[str, str]:
    """Returns the reason for each test of the suite that is expected to fail."""
    tables: dict[str, dict[str, str]] = tomllib.loads(file.read_text())
    for name, table in tables.items():
        if name not in SUITES:
            sys.exit(f"{file}: unknown suite {name}")
        if name == "api":
            sys.exit(f"{file}: a break of the API cannot be listed")
        for test, reason in table.items():
            if not isinstance(reason, str) or not reason.strip():
                sys.exit(f"{file}: {test} needs a reason")
    return tables.get(suite, {})


def find_problems(outcomes: dict[str, Outcome], expected: dict[str, str], status: int, is_partial: bool) -> Iterator[str]:
    failed = {name for name, outcome in outcomes.items() if outcome is Outcome.FAILED}
    for name in sorted(failed - expected.keys()):
        yield f"fails, and is not listed: {name}"
    if status != 0 and not (status == TESTS_FAILED and failed):
        yield f"the suite did not finish, and exited with {status}"
        return
    if set(outcomes.values()) <= {Outcome.SKIPPED}:
        yield "no test ran"
    for name in expected:
        if outcomes.get(name) is Outcome.PASSED:
            yield f"is listed, but passes: {name}"
        elif name not in outcomes and not is_partial:
            yield f"is listed, but does not exist: {name}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", choices=SUITES)
    parser.add_argument("reports", type=Path, help="the directory that has the suite's reports")
    parser.add_argument("--status", type=int, required=True, help="the exit status of the suite")
    parser.add_argument("--differences", type=Path, help="the list of expected differences")
    parser.add_argument("--partial", action="store_true", help="only some tests were selected, so listed ones may be missing")
    arguments = parser.parse_args()

    suite = arguments.suite
    expected = read_differences(arguments.differences, suite) if arguments.differences else {}
    outcomes = reports.read(arguments.reports)
    counts = Counter(outcomes.values())
    print(f"{suite}: {counts[Outcome.PASSED]} passed, {counts[Outcome.FAILED]} failed, {counts[Outcome.SKIPPED]} skipped")
    for name, reason in expected.items():
        if outcomes.get(name) is Outcome.FAILED:
            print(f"{suite}: fails as expected: {name}\n    {reason}")
    problems = list(find_problems(outcomes, expected, arguments.status, arguments.partial))
    for problem in problems:
        print(f"FAILED {suite}: {problem}")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
