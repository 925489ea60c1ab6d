"""The worker commands under `opentelemetry-instrument`, whose `sitecustomize` removes itself from PYTHONPATH in its version 0.60b1."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from helpers import wait

from hqueue_sdk.testing import Broker

REPORT = """
import json, os
from opentelemetry import trace

def report(name):
    with trace.get_tracer("jobs").start_as_current_span("report") as span:
        seen = {"recorded": span.is_recording(), "directory": os.getcwd(), "path": os.environ["PYTHONPATH"]}
    with open(f"{name}.new", "w") as file:
        json.dump(seen, file)
    os.rename(f"{name}.new", name)
"""
PLAIN = "from hqueue_sdk.tasks import Tasks; tasks = Tasks('default'); tasks.task(name='shop.report')(report)"
DJANGO = "from django_tasks import task; report = task(report)"
SETTINGS = """
INSTALLED_APPS = ["django_tasks", "hqueue_sdk.django"]
TASKS = {"default": {"BACKEND": "hqueue_sdk.django.backend.HQueueBackend", "OPTIONS": {"imports": ["shop"]}}}
"""


@pytest.mark.parametrize(("version", "stays_on_path"), [("0.60b1", False), ("0.67b2", True)])
@pytest.mark.parametrize(
    ("program", "tasks"),
    [("-m hqueue_sdk.tasks shop:tasks", PLAIN), ("manage.py hqueue_worker", DJANGO), ("-m django hqueue_worker", DJANGO)],
    ids=["plain", "manage.py", "django"],
)
def test_each_child_is_instrumented_and_has_the_path_that_the_launcher_leaves(
    hqueue_broker: Broker, tmp_path: Path, program: str, tasks: str, version: str, stays_on_path: bool
) -> None:
    launcher = Path(sys.prefix, f"opentelemetry-{version}")
    if not launcher.exists():
        pytest.skip("sdk/python/test installs the launcher")
    hook = f"{launcher}/opentelemetry/instrumentation/auto_instrumentation:" if stays_on_path else ""
    (tmp_path / "shop.py").write_text(REPORT + tasks)
    (tmp_path / "settings.py").write_text(SETTINGS)
    (tmp_path / "manage.py").write_text((Path(__file__).parent / "django_project/manage.py").read_text())
    hqueue_broker.create_queue("default")
    silent = {f"OTEL_{kind}_EXPORTER": "none" for kind in ("TRACES", "METRICS", "LOGS")}
    environment = os.environ | silent | {"DJANGO_SETTINGS_MODULE": "settings", "PYTHONPATH": str(launcher)}
    command = [sys.executable, launcher / "bin/opentelemetry-instrument", sys.executable, *program.split(), "--max-jobs", "1"]
    with subprocess.Popen(command, cwd=tmp_path, env=environment) as worker:
        try:
            for name in ("first", "replacement"):
                hqueue_broker.run("put", "default", "--topic", "shop.report", json.dumps({"name": str(tmp_path / name)}))
                wait((tmp_path / name).exists)
                seen = json.loads((tmp_path / name).read_text())
                assert seen == {"recorded": True, "directory": str(tmp_path), "path": f"{hook}{tmp_path}:{launcher}"}
        finally:
            worker.terminate()
    assert worker.returncode == 0
