"""Runs the example of docs/celery.md, with only the broker's address replaced."""

import re
from pathlib import Path

from helpers import TIMEOUT

PAGE = Path(__file__).resolve().parents[4] / "docs/celery.md"


def test_the_example(shop, tmp_path):
    _install, application, run_worker, call = re.findall(r"```\w+\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert "hqueue://127.0.0.1:9190" in application
    (tmp_path / "invoices.py").write_text(application.replace("hqueue://127.0.0.1:9190", shop.broker.url))
    worker = shop.start("bash", "-ec", run_worker)
    assert shop.start("bash", "-ec", call).process.wait(TIMEOUT) == 0
    worker.expect(re.search(r"The worker logs `(.*?)`", PAGE.read_text())[1])
