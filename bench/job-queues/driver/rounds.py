"""Lets the systems take turns."""

import contextlib
import sys
from collections.abc import Iterator

from cases import CASES
from client_pair import ClientPair
from contender import Contender
from processes import Failure, Processes
from results import Results, Round
from servers import Servers
from systems import System


class Rounds:
    """All processes stay alive between rounds, and are idle outside their turns."""

    def __init__(self, processes: Processes, scale: float) -> None:
        self._processes = processes
        self._scale = scale
        self._servers = Servers(processes)
        self._contenders: dict[str, Contender] = {}
        self.results = Results(servers=self._servers.versions)

    def add(self, system: System) -> None:
        print(f"starting and warming up {system.name}", file=sys.stderr)
        with self._voiding(system.name, "warm-up"):
            clients = ClientPair(system, system.store.url(self._servers, system.name), self._processes)
            self.results.clients[system.name] = clients.version
            contender = Contender(clients, self._scale)
            self._contenders[system.name] = contender
            for case in CASES:
                contender.warm_up(case)

    def run_round(self) -> None:
        measured: Round = {}
        self.results.rounds.append(measured)
        number = len(self.results.rounds)
        for case in CASES:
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
