"""What surrounds a job, with and without Django: its context variables, its Sentry scope, its trace and the broker of a test."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from helpers import TIMEOUT, wait, wait_until_consumed

from hqueue_sdk.tasks import Tasks

MANUAL = Path(__file__).resolve().parents[3] / "docs/python-workers.md"

POLICIES = {"fail": {"attempts": 2, "retry_max": 0.01}, "hang": {"attempts": 1, "timeout": 4}}
"""A job with one attempt has to start within its timeout, even on a busy machine."""
FRAMES = {
    "plain": f"""
import os, hqueue_sdk.tasks, tracing
options = dict(context_per_thread=True) if "PER_THREAD" in os.environ else dict()
tasks = hqueue_sdk.tasks.Tasks("default", partitions=1, set_headers=tracing.set_headers, around=tracing.around, **options)
task = lambda function: tasks.task(**{POLICIES}.get(function.__name__, {{}}))(function)
""",
    "django": """
import django
django.setup()
from django_tasks import task
""",
}
SETTINGS = f"""
import os
INSTALLED_APPS = ["django_tasks", "hqueue_sdk.django"]
options = dict(imports=["shop"], partitions=1, set_headers="tracing.set_headers", around="tracing.around")
if "PER_THREAD" in os.environ:
    options["context_per_thread"] = True
options["policies"] = {{"shop." + name: policy for name, policy in {POLICIES}.items()}}
TASKS = {{"default": {{"BACKEND": "hqueue_sdk.django.backend.HQueueBackend", "OPTIONS": options}}}}
"""
SHOP = """
import contextvars, json, os, threading, time, hqueue_sdk
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

trace.set_tracer_provider(TracerProvider())
customer = contextvars.ContextVar("customer", default="nobody")

def say(*values):
    with open("said", "a") as file:
        file.write(json.dumps(values) + "\\n")

if "SENTRY" in os.environ:
    import sentry_sdk

    class Transport(sentry_sdk.transport.Transport):
        def capture_envelope(self, envelope):
            if event := envelope.get_event():
                errors = [each["type"] for each in event.get("exception", {}).get("values", ())]
                assert event["tags"]["hqueue.job_id"].endswith(event["contexts"]["hqueue"]["id"].replace(":", "-"))
                say(event["tags"]["hqueue.task"].removeprefix("shop."), event.get("user"), errors, event["tags"]["region"])

    sentry_sdk.init(dsn="http://key@sentry.invalid/1", transport=Transport, auto_enabling_integrations=False)
    sentry_sdk.set_tag("region", "eu")
    if "IGNORE" in os.environ:
        import sentry_sdk.integrations.logging
        getattr(sentry_sdk.integrations.logging, os.environ["IGNORE"])("hqueue_*")

@task
def serve():
    say(customer.get())
    customer.set("ann")

@task
def use_the_cache():
    from django.core.cache import caches
    say(threading.get_ident(), vars(caches["default"]).setdefault("mark", time.monotonic()))

@task
def follow():
    span = trace.get_current_span()
    say(span.context.trace_id, span.parent.span_id)

@task
def fail(user):
    if user:
        sentry_sdk.set_user({"id": user})
    raise KeyError("vat")

@task
async def report_and_reject():
    sentry_sdk.set_user({"id": "bob"})
    error = hqueue_sdk.Reject("no")
    sentry_sdk.capture_exception(error)
    raise error

@task
def hang():
    while not hqueue_sdk.current_job().is_abandoned:
        time.sleep(0.01)
    raise TimeoutError
"""


class Application:
    def __init__(self, kind, directory, broker):
        self.kind = kind
        self.directory = directory
        self.broker = broker
        self.environment = os.environ | {"DJANGO_SETTINGS_MODULE": "settings"}
        [recipe] = [code for code in re.findall(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL) if "opentelemetry" in code]
        for name, text in {"shop": FRAMES[kind] + SHOP, "settings": SETTINGS, "tracing": recipe}.items():
            (directory / f"{name}.py").write_text(text)

    def python(self, *arguments):
        subprocess.run([sys.executable, *arguments], cwd=self.directory, env=self.environment, timeout=TIMEOUT, check=True)

    def run(self, enqueues, count, concurrency=1):
        """Runs a worker until it has finished all jobs and said `count` things, and returns all that it has said."""
        said = self.directory / "said"
        said.touch()
        self.python("-c", "from shop import *\n" + enqueues)
        worker = ["django", "hqueue_worker"] if self.kind == "django" else ["hqueue_sdk.tasks", "shop:tasks"]
        command = [sys.executable, "-m", *worker, "--concurrency", str(concurrency)]
        with subprocess.Popen(command, cwd=self.directory, env=self.environment) as process:
            try:
                wait(lambda: said.read_text().count("\n") >= count)
                wait_until_consumed(self.broker, "default")
            finally:
                process.terminate()
        return [json.loads(line) for line in said.read_text().splitlines()]


@pytest.fixture(params=FRAMES)
def application(request, tmp_path, hqueue_broker):
    return Application(request.param, tmp_path, hqueue_broker)


def test_a_job_does_not_inherit_context_variables(application):
    assert application.run("for _ in range(20): serve.enqueue()", 20) == [["nobody"]] * 20


def test_an_option_keeps_the_context_variables_of_a_thread(application: Application) -> None:
    application.environment["PER_THREAD"] = "1"
    assert application.run("for _ in range(20): serve.enqueue()", 20) == [["nobody"]] + [["ann"]] * 19


def test_the_jobs_of_a_thread_share_djangos_cache_connection(tmp_path, hqueue_broker):
    said = Application("django", tmp_path, hqueue_broker).run("for _ in range(5): use_the_cache.enqueue()", 5)
    assert said == said[:1] * 5


def test_the_manuals_recipe_continues_a_trace(application):
    request = """
with trace.get_tracer("web").start_as_current_span("request") as span:
    say(span.context.trace_id, span.context.span_id)
    follow.enqueue()
"""
    in_request, in_job = application.run(request, 2)
    assert in_job == in_request


@pytest.mark.parametrize("version", ["2", "3"])
def test_each_final_failure_is_one_sentry_event_with_its_own_user(application, version):
    application.environment |= {"SENTRY": "1", "PYTHONPATH": str(Path(sys.prefix, f"sentry{version}"))}
    enqueues = "fail.enqueue('ann'); report_and_reject.enqueue(); fail.enqueue(None); hang.enqueue()"
    assert sorted(application.run(enqueues, 4, concurrency=2), key=str) == [
        ["fail", None, ["KeyError"], "eu"],
        ["fail", {"id": "ann"}, ["KeyError"], "eu"],
        ["hang", None, [], "eu"],
        ["report_and_reject", {"id": "bob"}, ["Reject"], "eu"],
    ]


@pytest.mark.parametrize(("version", "function"), [("2", "ignore_logger"), ("3", "ignore_logger_for_events")])
def test_a_final_failure_is_an_event_although_sentry_ignores_the_log(application: Application, version: str, function: str) -> None:
    application.environment |= {"SENTRY": "1", "IGNORE": function, "PYTHONPATH": str(Path(sys.prefix, f"sentry{version}"))}
    assert application.run("fail.enqueue(None)", 1) == [["fail", None, ["KeyError"], "eu"]]


@pytest.mark.parametrize("version", ["2", "3"])
def test_the_sdks_sentry_events_can_be_turned_off(application: Application, version: str) -> None:
    application.environment |= {"SENTRY": "1", "HQUEUE_SENTRY_EVENTS": "0", "PYTHONPATH": str(Path(sys.prefix, f"sentry{version}"))}
    # Only Sentry 2 makes events of log records by default, and Django logs each attempt itself.
    from_django = [["fail", None, ["KeyError"], "eu"]] * 2 if (application.kind, version) == ("django", "2") else []
    said = application.run("fail.enqueue(None); serve.enqueue()", len(from_django) + 1)
    assert sorted(said, key=str) == [*from_django, ["nobody"]]


def test_the_hook_sets_headers_for_every_kind_of_enqueue():
    numbers = iter("1234")
    tasks = Tasks("q", set_headers=lambda headers: headers.update(n=next(numbers)))
    task = tasks.task(lambda: None)
    with tasks.recording() as enqueued:
        task.enqueue()
        task.using(name="later", headers={"a": "b"}).enqueue()
        tasks.enqueue_many([task.job(), task.using(headers={"n": "mine"}).job()])
    assert [job.headers for job in enqueued] == [{"n": "1"}, {"n": "2", "a": "b"}, {"n": "3"}, {"n": "mine"}]
    with pytest.raises(TypeError, match="set_headers"):
        Tasks("q", set_headers={"a": "b"})


def test_the_jobs_of_a_test_go_to_its_own_broker(application):
    """The application's broker stands for the developer's."""
    (application.directory / "test_shop.py").write_text("""
import os, hqueue_sdk.tasks, pytest, shop

with_client = hqueue_sdk.tasks.Tasks("default", client=hqueue_sdk.Client(os.environ["HQUEUE_CONNECT"])).task(lambda: None)
shop.follow.enqueue()

@pytest.mark.parametrize("turn", range(2))
def test_with_the_fixture(hqueue_broker, turn):
    shop.serve.enqueue()
    with_client.enqueue()
    assert len(hqueue_broker.run("scan", "default", "--format", "json").splitlines()) == 2

def test_without_it():
    shop.follow.enqueue()
""")
    application.environment.pop("PYTEST_ADDOPTS", None)
    application.python("-m", "pytest", "-q")
    jobs = application.broker.run("scan", "default", "--format", "json").splitlines()
    assert [json.loads(job)["topic"].removeprefix("shop.") for job in jobs] == ["follow"] * 2
