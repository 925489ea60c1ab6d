"""Measures one system, with loads that are sized for its speed."""

from cases import Case, Figures, rate_until
from client_pair import ClientPair
from cpu_time import ProcessTree
from processes import Process
from programs import CONCURRENCY, Load

# An idle system may poll slowly or have closed connections. These jobs wake it before each measurement.
WAKE_UP = Load(jobs=2 * CONCURRENCY, callers=CONCURRENCY)
# The first load of a case, which takes even the slowest system less than a second.
TRIAL_JOBS = 200


class Contender:
    def __init__(self, clients: ClientPair, servers: list[Process], scale: float) -> None:
        self.clients = clients
        # The database's time is also a part of the server's.
        database = [server for server in servers if server.name == "postgres"]
        self._parts = {"server": servers, "database": database, "producer": [clients.producer.process], "worker": [clients.worker]}
        self._scale = scale
        self._jobs_per_second: dict[Case, float] = {}

    def warm_up(self, case: Case) -> None:
        """A trial finds the size of the load, and a whole load warms up compilers and caches. A fixed rate needs neither."""
        if case.interval_us == 0:
            self.clients.run(WAKE_UP)
            self._run(case, max(WAKE_UP.jobs, round(TRIAL_JOBS * min(self._scale, 1))))
            self._run(case, self._jobs_for(case))

    def measure(self, case: Case) -> Figures:
        self.clients.run(WAKE_UP)
        return self._run(case, self._jobs_for(case))

    def _jobs_for(self, case: Case) -> int:
        rate = 1e6 / case.interval_us if case.interval_us else self._jobs_per_second[case]
        return max(case.callers, round(rate * case.seconds * self._scale))

    def _run(self, case: Case, jobs: int) -> Figures:
        before = self._cpu_seconds()
        times = self.clients.run(case.load(jobs), pauses_worker=case.pauses_worker)
        cpu = {f"{part}_cpu_us": (seconds - before[part]) * 1e6 / jobs for part, seconds in self._cpu_seconds().items()}
        self._jobs_per_second[case] = rate_until(max(times.finished), times)
        return {**case.figures(times), **cpu, "jobs": jobs, "repeated": times.repeated}

    def _cpu_seconds(self) -> dict[str, float]:
        tree = ProcessTree()
        return {part: sum(tree.seconds(process.popen.pid) for process in processes) for part, processes in self._parts.items()}
