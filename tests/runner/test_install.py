"""Tests that scripts/lib/install.sh survives a failed download, and reports one that keeps failing."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

INSTALL = Path(__file__).resolve().parents[2] / "scripts/lib/install.sh"
NPM = """#!/bin/sh
echo >>attempts
[ "$(wc -l <attempts)" -gt "$FAILURES" ] || exit 7
mkdir node_modules
"""


def install(failures: int) -> tuple[int, int, bool]:
    """Returns the exit status, the number of attempts, and whether the packages are marked as installed."""
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory)
        (path / "package-lock.json").write_text("{}")
        (path / "npm").write_text(NPM)
        (path / "npm").chmod(0o755)
        environment = {**os.environ, "PATH": f"{path}:{os.environ['PATH']}", "FAILURES": str(failures)}
        command = ["bash", "-euc", '. "$0"; need_node_modules .', INSTALL]
        result = subprocess.run(command, cwd=path, env=environment, capture_output=True, check=False)
        attempts = len((path / "attempts").read_text().splitlines())
        return result.returncode, attempts, (path / "node_modules/.installed").exists()


class Install(unittest.TestCase):
    def test_a_successful_download_runs_once(self) -> None:
        self.assertEqual(install(failures=0), (0, 1, True))

    def test_a_failed_download_is_retried(self) -> None:
        self.assertEqual(install(failures=2), (0, 3, True))

    def test_the_third_failure_is_reported(self) -> None:
        self.assertEqual(install(failures=3), (7, 3, False))
