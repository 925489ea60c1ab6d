import os
import platform
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from containers import ROOT, Container


@pytest.fixture
def new_container() -> Iterator[Callable[[], Container]]:
    with ExitStack() as stack:

        def create() -> Container:
            container = Container()
            stack.callback(container.remove)
            return container

        yield create


@pytest.fixture
def container(new_container: Callable[[], Container]) -> Container:
    return new_container()


@pytest.fixture(scope="session")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory $HQUEUE_PACKAGES, or else new packages of $HQUEUE_BIN."""
    if given := os.environ.get("HQUEUE_PACKAGES"):
        return Path(given)
    directory = tmp_path_factory.mktemp("packages")
    binary = directory / "hqueue"
    # The symbols of a test build would be compressed three times.
    subprocess.run(["strip", "-o", binary, os.environ["HQUEUE_BIN"]], check=True)
    triple = f"{platform.machine()}-unknown-linux-gnu"
    notices = directory / "notices"
    notices.write_bytes(subprocess.check_output([sys.executable, ROOT / "scripts/lib/package/notices.py", triple]))
    for form in ("wheels", "npm", "image"):
        subprocess.run([ROOT / "scripts/lib/package/wrap", form, binary, notices, triple, directory], check=True)
    return directory
