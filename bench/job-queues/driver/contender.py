"""Measures one system, with loads that are sized for its speed."""

from cases import Case, Figures, rate_until
from client_pair import CONCURRENCY, ClientPair, Load

# An idle system may poll slowly or have closed connections. These jobs wake it before each measurement.
WAKE_UP = Load(jobs=2 * CONCURRENCY, callers=CONCURRENCY)
# The first load of a case, which takes even the slowest system less than a second.
TRIAL_JOBS = 200


class Contender:
    def __init__(self, clients: ClientPair, scale: float) -> None:
        self.clients = clients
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
        times = self.clients.run(case.load(jobs))
        self._jobs_per_second[case] = rate_until(max(times.finished), times)
        return {**case.figures(times), "jobs": jobs, "repeated": times.repeated}
