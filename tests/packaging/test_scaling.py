"""The queries of docs/scaling.md have a value for a webhook, which has fewer series than other subscribers."""

import re
import socket

from containers import INSECURE, ROOT, Container, wait
from prometheus import assert_results, scrape

PAGE = (ROOT / "docs/scaling.md").read_text()
JOBS, AGE = re.findall(r"```promql\n(.*?)\n```", PAGE, re.DOTALL)


def test_keda_has_the_query_for_jobs() -> None:
    assert f"query: >- {' '.join(JOBS.split())} threshold:" in " ".join(PAGE.split())


def test_a_webhook_whose_receiver_is_down(container: Container) -> None:
    def has_series(name: str) -> bool:
        return any(series.startswith(f"{name}{{") for series in scrape(container))

    container.start(INSECURE)
    container.hqueue("create", "jobs", "--partitions", "1")
    assert_results({f"absent({JOBS})": 1, f"absent({AGE})": 1}, {}, scrape(container))

    # It refuses connections, because it does not listen.
    with socket.socket() as receiver:
        receiver.bind(("127.0.0.1", 0))
        container.hqueue("add_subscriber", "jobs", "tasks", "--address", f"http://127.0.0.1:{receiver.getsockname()[1]}/")
        wait("the subscriber is exported", lambda: has_series("hqueue_lag_messages"))
        assert_results({JOBS: 0, AGE: 0}, {}, scrape(container))

        for _ in range(3):
            container.hqueue("put", "jobs", "--topic", "t", "{}")
        ready = 'hqueue_ready_messages{instance="broker",queue="jobs",subscriber="tasks"}'
        wait("the jobs are ready", lambda: scrape(container).get(ready) == "3")
        wait("they have an age", lambda: has_series("hqueue_ready_age_seconds"))
        assert_results({JOBS: 3, f"({AGE}) > bool 0": 1}, {}, scrape(container))
