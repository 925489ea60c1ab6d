"""The backend for Django's Tasks framework, in a project with a real broker and PostgreSQL."""

import contextlib
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from django.core.exceptions import ImproperlyConfigured
from helpers import TIMEOUT, rows, run_python, wait, wait_until_consumed
from postgres import Postgres

import hqueue_sdk
from hqueue_sdk.django import key
from hqueue_sdk.django._settings import Settings
from hqueue_sdk.testing import Broker

PROJECT = Path(__file__).with_name("django_project")
MANUAL = Path(__file__).resolve().parents[3] / "docs/django.md"

DIRECT = """
import asyncio
from datetime import timedelta
from django.utils import timezone
from hqueue_sdk.django import acancel_job, astatus, cancel_job, job_id, key, status, unique
from shop.framework import task
from shop.reports import report
from shop.tasks import note, retried, write, write_async

later = write.using(run_after=timezone.now() + timedelta(hours=1)).enqueue("later")
assert status(write, job_id(later)).state == "scheduled"
assert repr(later).startswith("TaskResult(task=") and job_id(later) not in repr(later)
dummy = write.using(backend="dummy").enqueue()
assert status(dummy.task, job_id(dummy)).state == "unknown"
assert not cancel_job(dummy.task, job_id(dummy))
unwanted = write.using(run_after=later.task.run_after).enqueue("unwanted")
assert asyncio.run(acancel_job(write, job_id(unwanted)))
with unique():
    report.enqueue()
    asyncio.run(report.aenqueue())
with key("acme"):
    with key(None):
        write.enqueue("a", "b", separator="-")
    awaited = asyncio.run(write_async.aenqueue("async"))
    assert asyncio.run(astatus(write_async, job_id(awaited))).state == "queued"
    result = retried.enqueue("attempt")
for mistake in (lambda: retried.enqueue(txet=""), lambda: write.using(priority=1), result.refresh, lambda: task(note).enqueue("")):
    try:
        mistake()
    except Exception as error:
        print(type(error).__name__.removesuffix("Error"))
print(result.id, job_id(result))
"""

OUTBOX = """
from datetime import timedelta
from django.db import transaction
from django.utils import timezone
from hqueue_sdk.django import job_id, key, unique
from shop.tasks import write

in_outbox = write.using(backend="outbox")
with transaction.atomic():
    in_outbox.enqueue("rolled back")
    transaction.set_rollback(True)
with transaction.atomic(), key("globex"), unique():
    in_outbox.using(run_after=timezone.now() + timedelta(hours=1)).enqueue("later")
    assert job_id(in_outbox.enqueue("committed", "100%")) is None
"""


class Project:
    def __init__(self, directory, python, broker, database=None):
        self.broker = broker
        self.database = database
        self._directory = directory
        self._python = python
        self._environment = os.environ | {
            "HQUEUE_CONNECT": broker.url,
            "DATABASE_PORT": str(database and database.port),
            "PYTHONPATH": str(Path(hqueue_sdk.__file__).parent.parent),
        }

    @contextlib.contextmanager
    def manage(self, *arguments):
        command = [self._python, "manage.py", *arguments]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen(command, cwd=self._directory, env=self._environment, **pipes) as process:
            try:
                yield process
            finally:
                process.kill()

    def shell(self, code):
        with self.manage("shell", "--verbosity", "0", "--command", code) as process:
            return output_of(process)

    def notes(self):
        return sorted(text for (text,) in self.database.sql("SELECT * FROM notes"))


def output_of(process):
    output, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == 0, errors
    return output.splitlines()


def django6():
    return os.environ.get("DJANGO6_PYTHON") or pytest.skip("sdk/python/test installs Django 6")


@pytest.fixture(params=["backport", "django6"])
def project(request):
    python = sys.executable if request.param == "backport" else django6()
    with contextlib.closing(Postgres()) as database:
        database.sql(subprocess.run([os.environ["HQUEUE_BIN"], "outbox", "sql"], capture_output=True, check=True).stdout)
        database.sql("CREATE TABLE notes (text text)")
        with Broker("standalone", "--outbox", database.url) as broker:
            yield Project(PROJECT, python, broker, database)


def test_a_project(project):
    """The steps share one database and one worker, because starting those takes most of the time."""
    *enqueued, ids = project.shell(DIRECT)
    assert enqueued[-5:] == ["retried default READY []", "Type", "InvalidTask", "NotImplemented", "Value"]
    with hqueue_sdk.connect(project.broker.url) as client, project.manage("hqueue_worker", "--concurrency", "1") as worker:
        queue = client.queue("shop-default")
        wait(lambda: len(project.notes()) == 4)
        assert project.notes() == ["a-b", "async", f"attempt 2 {ids}", "report"]
        check_the_keys(project, client)
        check_the_outbox(project, queue)
        check_a_restart_of_the_database(project, client)
        check_an_ordinary_function_and_a_schedule(project)
        check_that_only_tasks_run(project, queue)
        check_a_late_import(project, queue)
        worker.terminate()
        printed = output_of(worker)
    retried = [line.removeprefix("retried default ") for line in printed if line.startswith("retried")]
    assert retried == ["RUNNING []", "FAILED ['RuntimeError']", "RUNNING []", "SUCCESSFUL []"]
    assert "write_async mail SUCCESSFUL []" in printed
    assert sum("FAILED" in line for line in printed) == 1


def check_the_keys(project, client):
    jobs = {message.topic: message for name in ("shop-default", "shop-mail") for message in client.queue(name).scan()}
    assert jobs["shop.tasks.retried"].key == jobs["shop.tasks.write_async"].key == "acme"
    keyless = jobs["shop.tasks.write"]
    assert keyless.key.startswith("hq-any-")
    assert keyless.key == keyless.headers["django-task-id"].decode()
    assert jobs["shop.reports.report"].key.startswith("hq-unique-")
    assert re.search(r'concurrency-per-key = "?3', project.broker.run("definitions", "shop-default"))
    assert 'keyless = "parallel"' in project.broker.run("definitions", "shop-default")


def check_the_outbox(project, queue):
    project.shell(OUTBOX)
    wait(lambda: "committed 100%" in project.notes() and not project.database.sql("SELECT * FROM hqueue_outbox.messages"))
    [relayed] = [message for message in queue.scan() if "hq-outbox" in message.headers]
    assert (relayed.key, relayed.json()) == ("globex", {"*": ["committed", "100%"]})
    assert "hq-unique" in relayed.headers
    assert len(rows(project.broker, "delayed", "list", queue.name)) == 2
    assert len(project.notes()) == 5


def check_a_restart_of_the_database(project, client):
    project.database.restart()
    client.queue("shop-default").put("shop.tasks.write", '{"*": ["restarted"]}')
    client.queue("shop-mail").put("shop.tasks.write_async", '{"text": "restarted"}')
    wait(lambda: project.notes().count("restarted") == 2)


def check_an_ordinary_function_and_a_schedule(project):
    """A receiver raises SystemExit after the job, whose retry would wait for an hour."""
    project.shell("from shop.ordinary import decorated; decorated.enqueue({1: b'a'})")
    wait(lambda: "decorated {'1': 'a'} 1" in project.notes())
    wait_until_consumed(project.broker, "shop-default")
    wait(lambda: "shop.ordinary.yearly" in project.broker.run("delayed", "list", "shop-mail", "--schedules"))


def check_that_only_tasks_run(project, queue):
    topics = ("shop.tasks.note", "shop.tasks.write.func", "shop.unloaded.anything", "shop.tasks.not_deployed")
    receipts = {topic: queue.put(topic, '{"text": "not a task"}', key=topic) for topic in topics}
    wait(lambda: all(f"unknown task {topic}" in queue.explain(receipt)["tasks"].text for topic, receipt in receipts.items()))
    assert "not a task" not in project.notes()


def check_a_late_import(project, queue):
    queue.put("shop.tasks.load", "")
    wait(lambda: "late" in project.notes())


@pytest.mark.parametrize("policies", [["shop.tasks.write"], {"shop.tasks.write": 3}, {"shop.tasks.write": {"atempts": 3}}], ids=str)
def test_invalid_policies_are_refused(policies):
    with pytest.raises(ImproperlyConfigured, match="polic"):
        Settings.read("default", {"policies": policies})


@pytest.mark.parametrize("schedule", ["@daily", {}, {"every": 60, "delay": 1}, {"every": 60, "time_zone": "UTC"}], ids=str)
def test_invalid_schedules_are_refused(schedule):
    with pytest.raises(ImproperlyConfigured, match="schedules"):
        Settings.read("default", {"schedules": {"shop.tasks.write": schedule}})


@pytest.mark.parametrize("option", ["arguments_by_name", "arguments_by_position", "uuid_ids"])
def test_an_unknown_option_is_refused(option: str) -> None:
    with pytest.raises(ImproperlyConfigured, match=f"unknown option '{option}'"):
        Settings.read("default", {option: False})


def test_an_older_backport_is_refused():
    done = run_python("""
import django.conf, django.core.exceptions, django_tasks
django.conf.settings.configure(INSTALLED_APPS=["django_tasks"])
django_tasks.__version__ = "0.9.0"
try:
    import hqueue_sdk.django.backend
except django.core.exceptions.ImproperlyConfigured as error:
    print(error)
""")
    assert "0.12 or later, but 0.9.0 is installed" in done.stdout


def test_a_key_must_be_text():
    with pytest.raises(TypeError, match="not int"), key(17):
        pass


def test_the_manual(hqueue_broker, tmp_path):
    settings, tasks, enqueue, keyed, unique, status = re.findall(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "shop/tasks.py").write_text(tasks)
    (tmp_path / "settings.py").write_text(settings)
    (tmp_path / "manage.py").write_text((PROJECT / "manage.py").read_text())
    project = Project(tmp_path, django6(), hqueue_broker)
    assert project.shell(enqueue + keyed + unique + status) == ["queued", "True"]
    with project.manage("hqueue_worker", "--queue", "mail") as worker:
        wait_until_consumed(hqueue_broker, "shop-mail")
        worker.terminate()
        # The lines of concurrent jobs can run together.
        printed = "".join(output_of(worker))
    assert [printed.count(f"Welcome, {name}@example.com: attempt 1") for name in ("ann", "erin", "dave")] == [1, 1, 0]
    assert len(rows(hqueue_broker, "delayed", "list", "shop-mail")) == 1
