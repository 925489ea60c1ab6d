"""Django applications that expect to be alone in their process, and to get what Django's own backends give."""

import os
import signal
import subprocess
import sys
import uuid
from pathlib import Path

import pytest
from helpers import TIMEOUT, wait

SETTINGS = """
import os, signal, socket, sys

INSTALLED_APPS = ["django_tasks", "hqueue_sdk.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
TASKS = {"default": {"BACKEND": "hqueue_sdk.django.backend.HQueueBackend", "OPTIONS": {"imports": ["shop"]}}}
os.chdir("data")
sys.path.insert(0, os.getcwd())
if "hqueue_worker" in sys.argv:
    # Like a port, this address is free again when its process ends, but no other test can take it.
    metrics = socket.socket(socket.AF_UNIX)
    metrics.bind("\\0" + os.environ["METRICS"])
    metrics.listen()
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.1, 0.1)
"""
SHOP = """
import signal
from pathlib import Path
from django.db import transaction
from django_tasks import task

for number in (signal.SIGHUP, signal.SIGTERM):
    signal.signal(number, lambda number, _: Path(f"signal-{number}").touch())

@task(takes_context=True)
@transaction.atomic
def mail(context, to):
    Path(context.task_result.id).write_text(f"{context.task_result.args} {context.task_result.kwargs}")
"""
VIEW = """
import django, pytest
django.setup()
from shop import mail
with pytest.raises(TypeError):
    mail.enqueue(too="ann")
print(mail.enqueue("ann").id)
"""


@pytest.mark.parametrize(
    ("program", "path"),
    [(["manage.py"], ""), (["-m", "django"], ""), ([Path(sys.prefix, "bin/django-admin")], ".")],
    ids=["manage.py", "module", "django-admin"],
)
def test_settings_may_open_a_port_change_the_directory_and_handle_signals(hqueue_broker, tmp_path, program, path):
    data = tmp_path / "data"
    data.mkdir()
    (tmp_path / "settings.py").write_text(SETTINGS)
    (data / "shop.py").write_text(SHOP)
    (tmp_path / "manage.py").write_text((Path(__file__).parent / "django_project/manage.py").read_text())
    environment = os.environ | {"DJANGO_SETTINGS_MODULE": "settings", "PYTHONPATH": path, "METRICS": str(uuid.uuid4())}
    with subprocess.Popen([sys.executable, *program, "hqueue_worker", "--health-file", "alive"], cwd=tmp_path, env=environment) as worker:
        try:
            wait((tmp_path / "alive").exists)
            worker.send_signal(signal.SIGHUP)
            wait((data / "signal-1").exists)
            result_id = subprocess.check_output([sys.executable, "-c", VIEW], cwd=tmp_path, env=environment, text=True).strip()
            wait((data / result_id).exists)
            worker.terminate()
            assert worker.wait(TIMEOUT) == 0
        finally:
            worker.kill()
    assert (data / result_id).read_text() == "[] {'to': 'ann'}"
    assert (data / "signal-15").exists()
    assert f'"hq-key":"{result_id}"' in hqueue_broker.run("scan", "default", "--format", "json")


def test_in_process_loads_the_application_once(hqueue_broker, tmp_path):
    (tmp_path / "settings.py").write_text(SETTINGS.partition("os.chdir")[0] + "os.mkdir('lock')")
    (tmp_path / "shop.py").write_text(SHOP)
    hqueue_broker.create_queue("default")
    hqueue_broker.run("put", "default", "--topic", "shop.mail", "--header", "django-task-id=sent", '{"to": "ann"}')
    with subprocess.Popen([sys.executable, "-m", "django", "hqueue_worker", "--settings", "settings", "--in-process"], cwd=tmp_path) as worker:
        try:
            wait((tmp_path / "sent").exists)
        finally:
            worker.terminate()
    assert worker.returncode == 0


def test_in_process_ends_when_hung_jobs_fill_its_slots(hqueue_broker, tmp_path):
    policy = "TASKS['default']['OPTIONS']['policies'] = {'shop.mail': {'timeout': 1}}"
    (tmp_path / "settings.py").write_text(SETTINGS.partition("os.chdir")[0] + policy)
    (tmp_path / "shop.py").write_text(SHOP)
    # Opening this file blocks until somebody reads it.
    os.mkfifo(tmp_path / "sent")
    hqueue_broker.create_queue("default")
    hqueue_broker.run("put", "default", "--topic", "shop.mail", "--header", "django-task-id=sent", '{"to": "ann"}')
    command = [sys.executable, "-m", "django", "hqueue_worker", "--settings", "settings", "--in-process", "--concurrency", "1"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode == 1
    assert "CommandError: the worker has stopped, because jobs were given up" in done.stderr
