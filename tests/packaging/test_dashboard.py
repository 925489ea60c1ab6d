"""Prometheus evaluates each query of the Grafana dashboard on the scrapes of a real broker."""

import json
import re
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from containers import IMAGE, ROOT, Container, wait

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


def scrape(container: Container) -> dict[str, str]:
    """The value of each series, with the label that Prometheus adds."""
    samples = re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", container.get("/metrics").stdout, re.MULTILINE)
    return {f'{name}{{instance="broker",{labels}}}': value for name, labels, value in samples}


def queries() -> Iterator[str]:
    """Expressions that have a result only if a panel has a number to show, with the labels of its legend."""
    # An outbox needs PostgreSQL, so tests/postgres/outbox/alerts.rs checks its panels.
    for panel in (panel for panel in DASHBOARD["panels"] if "outbox" not in panel["title"].lower()):
        for target in panel["targets"]:
            query = target["expr"].replace("$queue", "q").replace("$__rate_interval", "5m")
            yield f"({query}) >= 0"
            for label in re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")):
                yield f"({query}) unless on ({label}) vector(0)"
    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            [(metric, label)] = re.findall(r"^label_values\((\w+), (\w+)\)$", variable["query"])
            yield f'{metric}{{{label}="q"}}'


def test_every_query_has_a_result(container: Container, webhook: str, tmp_path: Path) -> None:
    container.start(json.loads(IMAGE["CMD"]))
    container.hqueue("create", "q", "--partitions", "1")
    container.hqueue("put", "q", "--topic", "t", "--delay", "1h", "later")
    container.hqueue("put", "q", "--topic", "t", "first")
    for policy in ("dead-letter", "block"):
        container.hqueue("add_subscriber", "q", policy, "--address", webhook, "--from", "earliest", "--max-attempts", "1", "--on-poison", policy)
    expected = ['state="blocked"', "hqueue_dead_letters{", "hqueue_delayed_messages{"]
    wait("the failures are exported", lambda: all(text in "".join(scrape(container)) for text in expected))
    before = scrape(container)
    container.hqueue("put", "q", "--topic", "t", "second")
    syncs = 'hqueue_sync_seconds_bucket{instance="broker",le="+Inf"}'
    wait("its sync is counted", lambda: scrape(container)[syncs] != before[syncs])
    after = scrape(container)

    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": f"{before.get(name, '_')} {value}"} for name, value in after.items()],
        "promql_expr_test": [
            {"expr": f"count({query}) > bool 0", "eval_time": "1m", "exp_samples": [{"labels": "{}", "value": 1}]} for query in queries()
        ],
    }
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"tests": [test]}))
    subprocess.run([ROOT / "packaging/prometheus/promtool", "test", "rules", file], check=True)
