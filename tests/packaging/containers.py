"""Stands in for a container: a process with its own loopback address, volume and, if the tests run as root, user."""

import itertools
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from dockerfile_parse import DockerfileParser

ROOT = Path(__file__).resolve().parents[2]
PATIENCE = 60

with (ROOT / "Containerfile").open("rb") as file:
    # The last instruction of each kind, which is that of the final stage.
    IMAGE = {each["instruction"]: each["value"] for each in DockerfileParser(fileobj=file).structure}
USER = int(IMAGE["USER"].split(":")[0])
HEALTH_CHECK = json.loads(IMAGE["HEALTHCHECK"].split(" CMD ")[1])
SECRETS = "/etc/hqueue"
# The image's command, as the manual changes it for a trial.
INSECURE = " ".join(json.loads(IMAGE["CMD"])).replace(f"--security {SECRETS}/security", "--insecure").split()

_numbers = itertools.count(1)


def wait(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.05)


class Container:
    def __init__(self) -> None:
        self.address = f"127.{os.getpid() // 256 % 254 + 1}.{os.getpid() % 256}.{next(_numbers)}"
        # Not pytest's directory, which other users cannot enter.
        self.root = Path(tempfile.mkdtemp())
        self.root.chmod(0o755)
        shutil.copy(os.environ["HQUEUE_BIN"], self.root / "hqueue")
        self.volume = self.root / "volume"
        self.volume.mkdir()
        self.options: dict[str, Any] = {"cwd": self.volume, "env": {"PATH": f"{self.root}:{os.environ['PATH']}"}}
        if os.geteuid() == 0:
            os.chown(self.volume, USER, USER)
            self.options |= {"user": USER, "group": USER, "extra_groups": []}
        self.process: subprocess.Popen[bytes] | None = None
        self.secrets = self.volume / "secrets"

    def local(self, command: list[str]) -> list[str]:
        """The command with this container's address and volume."""
        command = [re.sub(r"\b(0\.0\.0\.0|127\.0\.0\.1)(?=:919[01]\b)", self.address, word) for word in command]
        return [word.replace(IMAGE["VOLUME"], str(self.volume)).replace(SECRETS, str(self.secrets)) for word in command]

    def secure(self) -> None:
        """Creates the security directory, and makes later commands those of its administrator."""
        token = self.run(["hqueue", "auth", "init", f"{SECRETS}/security", "--host", self.address]).stdout.strip()
        self.options["env"] |= {"HQUEUE_TOKEN": token, "HQUEUE_TLS_CA": str(self.secrets / "security/ca.pem")}

    def start(self, arguments: list[str], environment: dict[str, str] | None = None) -> None:
        log = self.root / "log"
        self.options["env"] |= {name: value.replace(SECRETS, str(self.secrets)) for name, value in (environment or {}).items()}
        with log.open("w") as output:
            process = subprocess.Popen(self.local(json.loads(IMAGE["ENTRYPOINT"]) + arguments), stderr=output, **self.options)
        self.process = process
        wait("the broker serves", lambda: "serving on" in log.read_text() or process.poll() is not None)
        assert process.poll() is None, log.read_text()

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        assert self.process.wait(PATIENCE) == 0

    def run(self, command: list[str]) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.local(command), capture_output=True, text=True, timeout=PATIENCE, check=False, **self.options)

    def hqueue(self, *arguments: str) -> str:
        done = self.run(["hqueue", *arguments, "--connect", "127.0.0.1:9190"])
        assert done.returncode == 0, done.stderr
        return done.stdout

    def get(self, path: str, port: int = 9191) -> subprocess.CompletedProcess[str]:
        return self.run(["curl", "-fsS", f"http://{self.address}:{port}{path}"])

    def is_healthy(self) -> bool:
        return self.run(HEALTH_CHECK).returncode == 0

    def remove(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.root)
