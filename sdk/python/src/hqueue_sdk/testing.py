"""A real broker for tests. With pytest, ask for the fixture `hqueue_broker`, which is an empty `Broker` that runs for one test.

During that test, `Tasks` objects and Django backends use this broker, and `HQUEUE_CONNECT` names it. The fixture leaves alone whatever
already names another `Broker`, and a `Tasks` object whose `client` is a mock or is given during the test.

Many tests need no broker. `hqueue_sdk.tasks.Tasks.recording` collects enqueues. To call a listener directly, construct a
`hqueue_sdk.Message(topic, value)`. To replace a queue, use `unittest.mock.create_autospec(hqueue_sdk.Queue, instance=True)`.
"""

import os
import re
import shutil
import socket
import subprocess
import sys
import sysconfig
import tempfile
import time
from pathlib import Path
from typing import Self

from . import _test_broker

__all__ = ["Broker"]

_START_SECONDS = 60


def _find_program() -> str:
    if chosen := os.environ.get("HQUEUE_BIN"):
        program = shutil.which(chosen)
        problem = f"HQUEUE_BIN={chosen} is not an executable file"
    else:
        # The wheel installs the binary here, which is on the PATH only while the environment is activated.
        scripts = sysconfig.get_path("scripts")
        program = shutil.which("hqueue") or shutil.which("hqueue", path=scripts)
        problem = f"hqueue is neither on the PATH nor in {scripts}"
    if program is None:
        advice = "Install it as described in docs/install.md in the HQueue repository, or set HQUEUE_BIN to its path."
        raise FileNotFoundError(f"cannot find the broker: {problem}. {advice}")
    return program


class Broker:
    """A broker process on a free port, with a temporary data directory.

    The program is $HQUEUE_BIN, else `hqueue` on the PATH, else `hqueue` in the scripts directory of this Python environment.
    `arguments` are its command and flags, by default `standalone`.
    """

    def __init__(self, *arguments: str) -> None:
        program = _find_program()
        self.address = "127.0.0.1:0"
        self.directory = Path(tempfile.mkdtemp(prefix="hqueue-"))
        """Holds `data` and `log`."""
        self.process: subprocess.Popen[bytes] | None = None
        self._program = program
        self._arguments = arguments or ("standalone",)
        # The settings of a real cluster must not reach this broker or its commands.
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("HQUEUE_")}
        # A bound socket that does not listen keeps the kernel from giving the port to another process while the broker is down.
        # Only Linux lets the broker share it.
        self._reservation = socket.socket()
        try:
            if sys.platform == "linux":
                self._reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                self._reservation.bind(("127.0.0.1", 0))
                self.address = f"127.0.0.1:{self._reservation.getsockname()[1]}"
            self.start()
        except BaseException:
            self.close()
            raise

    @property
    def url(self) -> str:
        """The URL to pass to `hqueue_sdk.connect`."""
        return f"hqueue://{self.address}"

    def start(self) -> None:
        """Starts the broker again after `kill`, with the same address and data."""
        if self.process is not None and self.process.poll() is None:
            return
        log = self.directory / "log"
        flags = ["--data", str(self.directory / "data"), "--listen", self.address, "--http", "127.0.0.1:0"]
        with log.open("ab") as output:
            offset = output.tell()
            command = [self._program, *self._arguments, *flags]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=self._environment)
        deadline = time.monotonic() + _START_SECONDS
        while not (serving := re.search(rb"serving on (127\.0\.0\.1:\d+)\D", log.read_bytes()[offset:])):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the broker did not start:\n{log.read_text(errors='replace')}")
            time.sleep(0.01)
        self.address = serving[1].decode()
        _test_broker.addresses.add(self.address)

    def run(self, *arguments: str) -> str:
        """Runs an `hqueue` command against this broker, and returns its output."""
        environment = {**self._environment, "HQUEUE_CONNECT": self.url}
        done = subprocess.run(
            [self._program, *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True, env=environment, check=False
        )
        if done.returncode != 0:
            raise RuntimeError(f"hqueue {' '.join(arguments)} failed: {done.stderr}")
        return done.stdout

    def create_queue(self, name: str, partitions: int = 1) -> None:
        """Creates a queue with a TTL of one day."""
        self.run("create", name, "--partitions", str(partitions), "--ttl", "1d")

    def kill(self) -> None:
        """Ends the broker as a crash would."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def close(self) -> None:
        """Kills the broker and deletes its data."""
        self.kill()
        _test_broker.addresses.discard(self.address)
        self._reservation.close()
        shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
