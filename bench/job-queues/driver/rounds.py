"""Lets the systems take turns."""

import contextlib
import os
import sys
from collections.abc import Iterator

from cases import Case
from client_pair import ClientPair
from contender import WAKE_UP, Contender
from processes import Failure, Processes
from results import Results
from servers import Servers
from systems import System


class Rounds:
    """All processes stay alive between rounds, and are idle outside their turns."""

    def __init__(self, processes: Processes, scale: float, contender_type: type[Contender] = Contender) -> None:
        self._contender_type = contender_type
        self._processes = processes
        self._scale = scale
        self._servers = Servers(processes)
        self._contenders: dict[str, Contender] = {}
        self.results = Results(servers=self._servers.versions)

    def add(self, system: System) -> None:
        print(f"starting {system.name}", file=sys.stderr)
        with self._voiding(system.name, "start"):
            url = system.store.url(self._servers, system.name)
            clients = ClientPair(system, url, self._processes)
            if not system.has_history:
                # Once jobs have run, the worker has created its subscriber.
                clients.run(WAKE_UP)
                command = [os.environ["HQUEUE_BIN"], "set_subscriber", "jobs", "tasks", "--history", "none", "--connect", url]
                self._processes.run(f"{system.name}-option", command)
            self.results.clients[system.name] = clients.producer.version
            self._contenders[system.name] = self._contender_type(clients, self._servers.behind[url], self._scale)

    def warm_up(self, cases: list[Case]) -> None:
        for name, contender in list(self._contenders.items()):
            print(f"warming up {name}", file=sys.stderr)
            with self._voiding(name, "warm-up"):
                for case in cases:
                    contender.warm_up(case)

    def run_round(self, number: int, cases: list[Case]) -> None:
        """Rounds count from 1 in each stage."""
        if number > len(self.results.rounds):
            self.results.rounds.append({})
        measured = self.results.rounds[number - 1]
        for case in cases:
            print(f"round {number}: {case.name}", file=sys.stderr)
            measured[case.name] = {}
            names = list(self._contenders)
            # The order alternates, so that a drift in the machine's speed favours no system.
            if number % 2 == 0:
                names.reverse()
            for name in names:
                with self._voiding(name, f"round {number}, {case.name}"):
                    measured[case.name][name] = self._contenders[name].measure(case)

    @contextlib.contextmanager
    def _voiding(self, name: str, when: str) -> Iterator[None]:
        """Takes a system that fails out of the run, because its backlog would disturb later measurements."""
        try:
            yield
        except Failure as failure:
            print(f"{when}: {failure}", file=sys.stderr)
            self.results.void[name] = f"{when}: {str(failure).splitlines()[0]}"
            if contender := self._contenders.pop(name, None):
                contender.clients.stop()
