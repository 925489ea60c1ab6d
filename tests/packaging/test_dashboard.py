"""Prometheus evaluates each query of the Grafana dashboard on the scrapes of a real broker."""

import json
import re
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from containers import INSECURE, ROOT, Container, wait
from prometheus import assert_results, scrape
from workers import evaluate, install_shop, start_worker

DASHBOARD = json.loads((ROOT / "packaging/grafana/dashboard.json").read_text())


class Failing(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(500)
        self.end_headers()


@pytest.fixture
def webhook() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Failing) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def queries() -> Iterator[str]:
    """Expressions that have a result only if a panel has a number to show, with the labels of its legend."""
    # An outbox needs PostgreSQL, so tests/postgres/outbox/alerts.rs checks its panels.
    for panel in (panel for panel in DASHBOARD["panels"] if "outbox" not in panel["title"].lower()):
        for target in panel["targets"]:
            query = target["expr"].replace("$queue", "(q|jobs)").replace("$__rate_interval", "5m")
            yield f"({query}) >= 0"
            for label in re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")):
                yield f"({query}) unless on ({label}) vector(0)"
    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            [(metric, label)] = re.findall(r"^label_values\((\w+), (\w+)\)$", variable["query"])
            yield f'{metric}{{{label}="q"}}'


def test_every_query_has_a_result(container: Container, new_container: Callable[[], Container], webhook: str) -> None:
    container.start(INSECURE)
    container.hqueue("create", "q", "--partitions", "1")
    container.hqueue("put", "q", "--topic", "t", "--delay", "1h", "later")
    container.hqueue("put", "q", "--topic", "t", "first")
    for policy in ("dead-letter", "block"):
        container.hqueue("add_subscriber", "q", policy, "--address", webhook, "--from", "earliest", "--max-attempts", "1", "--on-poison", policy)
    worker = new_container()
    install_shop(worker, {"HQUEUE_CONNECT": f"{container.address}:9190"})
    start_worker(worker, ["python", "-c", "import shop; shop.tasks.run()"])
    finished = 'hqueue_task_finished_jobs_total{instance="broker",queue="jobs",subscriber="tasks",topic="ship"}'
    evaluate(worker, "shop.ship.enqueue('first')")
    wait("the first job is counted", lambda: scrape(container).get(finished) == "1")
    expected = ['state="blocked"', 'kind="blocked"', "hqueue_dead_letters{", "hqueue_delayed_messages{"]
    wait("the failures are exported", lambda: all(text in "".join(scrape(container)) for text in expected))
    before = scrape(container)
    container.hqueue("put", "q", "--topic", "t", "second")
    syncs = 'hqueue_sync_seconds_bucket{instance="broker",le="+Inf"}'
    wait("its sync is counted", lambda: scrape(container)[syncs] != before[syncs])
    evaluate(worker, "shop.ship.enqueue('second')")
    wait("the second job is counted", lambda: scrape(container)[finished] == "2")

    assert_results({f"count({query}) > bool 0": 1 for query in queries()}, before, scrape(container))


def test_panels_have_their_own_ids_and_places() -> None:
    panels = DASHBOARD["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    places = [panel["gridPos"] for panel in panels]
    cells = [(place["x"] + x, place["y"] + y) for place in places for x in range(place["w"]) for y in range(place["h"])]
    assert len(set(cells)) == len(cells)
