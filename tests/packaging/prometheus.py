"""Evaluates PromQL on the scrapes of a real broker."""

import json
import re
import subprocess
import tempfile

from containers import ROOT, Container


def scrape(container: Container) -> dict[str, str]:
    """The value of each series, with the label that Prometheus adds."""
    samples = re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", container.get("/metrics").stdout, re.MULTILINE)
    return {f'{name}{{instance="broker",{labels}}}': value for name, labels, value in samples}


def assert_results(expected: dict[str, int], before: dict[str, str], after: dict[str, str]) -> None:
    """Checks that each query gives one number without labels, after two scrapes that are a minute apart."""
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": f"{before.get(name, '_')} {value}"} for name, value in after.items()],
        "promql_expr_test": [
            {"expr": query, "eval_time": "1m", "exp_samples": [{"labels": "{}", "value": value}]} for query, value in expected.items()
        ],
    }
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump({"tests": [test]}, file)
        file.flush()
        subprocess.run([ROOT / "packaging/prometheus/promtool", "test", "rules", file.name], check=True)
