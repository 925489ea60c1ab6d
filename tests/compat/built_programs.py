"""Go and TypeScript programs that were written against a release work with the current SDKs. `run` builds them in $COMPAT_PROGRAMS."""

import os
import subprocess
from pathlib import Path

import pytest
from hqueue_sdk.testing import Broker


def releases(source: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("release", sorted(path.parent.name for path in Path(__file__).parent.glob(f"sdk_*/{source}")))


def run(broker: Broker, *command: str) -> None:
    subprocess.run(command, cwd=os.environ["COMPAT_PROGRAMS"], env={**os.environ, "HQUEUE_CONNECT": broker.url}, check=True)


@releases("program.go")
def test_the_released_go_program_runs(release: str, hqueue_broker: Broker) -> None:
    run(hqueue_broker, f"./{release}")


@releases("program.ts")
def test_the_released_typescript_program_runs(release: str, hqueue_broker: Broker) -> None:
    run(hqueue_broker, "node", "--enable-source-maps", f"{release}.mjs")
