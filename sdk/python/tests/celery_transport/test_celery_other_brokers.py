"""The SDK touches only the workers that use HQueue."""

from pathlib import Path

import pytest
from celery_rig import Shop
from helpers import TIMEOUT

APPLICATION = """
import os, sys, celery, celery.signals
{}
app = celery.Celery("plain", broker="memory://")

@celery.signals.worker_init.connect
def choose_the_broker(**_):
    app.conf.broker_url = os.environ["LATE_URL"]

@celery.signals.worker_ready.connect
def ready(sender, **_):
    has_step = any(step.alias == "HQueue" for step in sender.steps)
    os.write(1, f"sdk={{'hqueue_sdk' in sys.modules}} transport={{'hqueue_sdk.celery._channel' in sys.modules}} step={{has_step}}".encode())
    os._exit(0)
"""


@pytest.mark.parametrize(
    ("imports", "uses_hqueue", "expected"),
    [
        ("", False, "sdk=False transport=False step=False"),
        ("import hqueue_sdk.celery", False, "sdk=True transport=False step=False"),
        ("", True, "sdk=True transport=True step=True"),
    ],
    ids=["installed", "imported", "chosen late"],
)
def test_what_a_worker_loads(shop: Shop, tmp_path: Path, imports: str, uses_hqueue: bool, expected: str) -> None:
    (tmp_path / "plain.py").write_text(APPLICATION.format(imports))
    worker = shop.start("celery", "-A", "plain", "worker", "--pool", "solo", LATE_URL=shop.broker.url if uses_hqueue else "memory://")
    assert worker.process.wait(TIMEOUT) == 0
    assert expected in worker.output
