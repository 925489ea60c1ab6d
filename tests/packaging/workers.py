"""Runs shop.py on the Python SDK, in a stand-in for a container."""

import os
import shutil
import subprocess
from pathlib import Path

from containers import Container


def install_shop(container: Container, environment: dict[str, str]) -> None:
    """The worker keeps the user of the tests, because another one may be unable to read the SDK in the checkout."""
    shutil.copy(Path(__file__).with_name("shop.py"), container.volume)
    path = f"{Path(os.environ['HQUEUE_PYTHON']).parent}:{os.environ['PATH']}"
    container.options = {"cwd": container.volume, "env": environment | {"PATH": path}}


def start_worker(container: Container, command: list[str]) -> subprocess.Popen[bytes]:
    container.process = subprocess.Popen(command, **container.options)
    return container.process


def evaluate(container: Container, expression: str) -> str:
    done = container.run(["python", "-c", f"import shop; print({expression})"])
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()
