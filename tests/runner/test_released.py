"""Tests how tests/released judges a suite's reports, and which arguments it refuses."""

import json
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

RELEASED = Path(__file__).resolve().parents[1] / "released"
PASSES = '<testcase classname="tests.file" name="good"/>'
FAILS = '<testcase classname="tests.file" name="bad"><failure/></testcase>'
LISTED = '[go]\n"file bad" = "It calls a private function."'


def compare(report: str, differences: str, *flags: str, name: str = "report.xml") -> subprocess.CompletedProcess[str]:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "reports").mkdir()
        Path(directory, "reports", name).write_text(f"<testsuite>{report}</testsuite>" if name.endswith(".xml") else report)
        Path(directory, "list.toml").write_text(differences)
        command = [sys.executable, str(RELEASED / "compare.py"), "go", "reports", "--differences=list.toml", *flags]
        return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)


def compare_go(*events: dict[str, str]) -> subprocess.CompletedProcess[str]:
    report = "\n".join(json.dumps({"Package": "sdk/file", **event}) for event in events)
    return compare(report, LISTED, "--status=1", name="go.jsonl")


class Released(unittest.TestCase):
    def check(self, result: subprocess.CompletedProcess[str], status: int, text: str) -> None:
        self.assertIn(text, result.stdout + result.stderr)
        self.assertEqual(result.returncode, status)

    def test_only_listed_tests_may_fail(self) -> None:
        self.check(compare(PASSES + FAILS, LISTED, "--status=1"), 0, "It calls a private function.")
        self.check(compare(PASSES + FAILS, "", "--status=1"), 1, "fails, and is not listed: file bad")
        self.check(compare(FAILS, LISTED.replace("[go]", "[java]"), "--status=1"), 1, "fails, and is not listed: file bad")

    def test_a_listed_test_must_fail(self) -> None:
        self.check(compare(PASSES, LISTED.replace("bad", "good"), "--status=0"), 1, "is listed, but passes: file good")
        self.check(compare(PASSES, LISTED, "--status=0"), 1, "is listed, but does not exist: file bad")
        self.check(compare(PASSES, LISTED, "--status=0", "--partial"), 0, "1 passed")

    def test_a_suite_must_finish(self) -> None:
        self.check(compare("", "", "--status=0"), 1, "no test ran")
        self.check(compare(PASSES, "", "--status=1"), 1, "did not finish")
        self.check(compare(FAILS, LISTED, "--status=2"), 1, "did not finish")

    def test_a_listed_go_test_does_not_hide_a_crash(self) -> None:
        failure = {"Action": "fail", "Test": "bad"}
        self.check(compare_go(failure, {"Action": "output", "Output": "FAIL\n"}, {"Action": "fail"}), 0, "fails as expected")
        self.check(compare_go(failure, {"Action": "fail"}), 1, "fails, and is not listed: file\n")

    def test_an_entry_needs_a_suite_and_a_reason(self) -> None:
        self.check(compare(FAILS, '[go]\n"file bad" = ""', "--status=1"), 1, "needs a reason")
        self.check(compare(PASSES, "[golang]", "--status=0"), 1, "unknown suite golang")

    def test_invalid_arguments_are_explained(self) -> None:
        cases = {f"--commit {'1' * 40}": "git fetch --unshallow", "golang": "unknown suite", "go java -- -v": "exactly one suite"}
        for arguments, text in cases.items():
            result = subprocess.run([RELEASED / "run", *arguments.split()], capture_output=True, text=True, check=False)
            self.check(result, 2, text)
