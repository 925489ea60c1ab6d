"""The places that `run` has prepared, and a way to run other test suites."""

import os
import subprocess
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ["CARGO_TARGET_DIR"])
RELEASE = Path(os.environ["HQUEUE_RELEASE"])
OLD_BIN = Path(os.environ["HQUEUE_OLD_BIN"])
NEW_BIN = Path(os.environ["HQUEUE_BIN"])

# Maven does not lock its repository, so these tests take turns.
uses_maven = pytest.mark.xdist_group("maven")


class SuiteFailed(Exception):
    pass


def run_suite(command: list[str | Path], directory: Path, **variables: str | Path) -> str:
    """Returns the suite's output. Its settings are $HQUEUE_BIN and `variables`, and none of this run's."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("HQUEUE_", "PYTEST_"))}
    environment = inherited | {"HQUEUE_BIN": NEW_BIN} | variables
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        try:
            suite = subprocess.run(command, cwd=directory, env=environment, stdout=log, stderr=log, check=False)
        finally:
            # The output matters most if the deadline has interrupted the suite.
            log.seek(0)
            print(output := log.read())
    if suite.returncode != 0:
        raise SuiteFailed(f"{command[0]} has ended with {suite.returncode}")
    return output
