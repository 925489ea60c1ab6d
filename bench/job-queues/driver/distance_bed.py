"""The two brokers of `distance`, their distant database, and their clients."""

import json
import os
import re
import select
import sys
from typing import Any
from urllib.parse import urlsplit

from faults import eventually, port_of
from paths import SOURCE
from processes import Failure, Processes
from servers import READY, Servers, free_port, wait_for_line

# Longer than any step, including the time that workers get to attach.
REPLY_SECONDS = 150


class Cluster:
    def __init__(self, processes: Processes, delay_ms: float) -> None:
        self.processes = processes
        servers = Servers(processes)
        target = port_of(servers.postgres("jobs"))
        port = free_port()
        proxy = processes.start("proxy", [sys.executable, SOURCE / "driver/delay_proxy.py", str(port), str(target), str(delay_ms)])
        wait_for_line(proxy, READY)
        urls = [servers.broker(name, ["broker", "--postgres", f"postgres://bench@127.0.0.1:{port}/jobs"]) for name in ("first", "second")]
        self.url = "hqueue://" + ",".join(urlsplit(url).netloc for url in urls)
        # The first worker creates the queue and the subscriber, and keeps running.
        if Clients(self, 1).run("attach", seconds=REPLY_SECONDS) != 1:
            raise Failure("the first worker has not attached")
        if not eventually(self._both_own_partitions):
            raise Failure("one broker has got no partition")

    def warnings(self) -> int:
        """How many warnings and errors the brokers and the clients have logged so far."""
        logs = [process.log for process in self.processes.started if process.name.endswith(("-broker", "-clients"))]
        return sum(len(re.findall(r"^(?:\S+ +)?(?:WARN|ERROR)", log.read_text(errors="replace"), re.MULTILINE)) for log in logs)

    def _both_own_partitions(self) -> bool:
        status = self.processes.run("command", [os.environ["HQUEUE_BIN"], "status", "jobs", "--format", "json", "--connect", self.url])
        owners = {partition.get("owner") for partition in json.loads(status.splitlines()[-1])["partitions"]}
        return all(owners) and len(owners) > 1


class Clients:
    """A process with several copies of the application in python/at_distance.py."""

    def __init__(self, cluster: Cluster, copies: int) -> None:
        name = f"{len(cluster.processes.started)}-clients"
        command = [sys.executable, str(SOURCE / "python/at_distance.py"), str(copies)]
        self._process = cluster.processes.start(name, command, environment={"HQUEUE_CONNECT": cluster.url}, piped=True)
        self.result()

    def begin(self, step: str, **arguments: object) -> None:
        assert self._process.popen.stdin is not None
        try:
            os.write(self._process.popen.stdin.fileno(), json.dumps({"step": step, **arguments}).encode() + b"\n")
        except BrokenPipeError:
            raise self._process.failure("has ended") from None

    def result(self) -> Any:
        output = self._process.popen.stdout
        assert output is not None
        if not select.select([output], [], [], REPLY_SECONDS)[0]:
            raise self._process.failure("does not answer")
        if not (line := output.readline()):
            raise self._process.failure("has ended")
        return json.loads(line)

    def run(self, step: str, **arguments: object) -> Any:
        self.begin(step, **arguments)
        return self.result()
