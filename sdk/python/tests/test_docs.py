"""Runs the examples of the README and of docs/python.md."""

import os
import re
import runpy
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from helpers import TIMEOUT, rows, wait, wait_until_consumed

import hqueue_sdk
from hqueue_sdk.tasks import Tasks
from hqueue_sdk.testing import Broker

ROOT = Path(__file__).resolve().parents[3]


def examples(page):
    """Leaves out the applications for web servers, which test_servers.py runs."""
    blocks = re.findall(r"```py(?:thon)?\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    return [code for code in blocks if "hqueue_sdk" in code and "def application" not in code]


def run(code, broker, queue, tmp_path, logs=""):
    """An example that runs until a signal gets one when it has consumed its queue."""
    file = tmp_path / "example.py"
    file.write_text(code.replace("hqueue://127.0.0.1:9190", broker.url))
    command = [sys.executable, file]
    environment = os.environ | {"HQUEUE_CONNECT": broker.url}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            if re.search(r"(?<!asyncio)\.run\(", code):
                wait(lambda: catches_sigterm(process))
                wait_until_consumed(broker, queue)
                process.terminate()
            output, errors = process.communicate(timeout=TIMEOUT)
        finally:
            process.kill()
    assert process.returncode == 0, output + errors
    assert re.fullmatch(logs, errors, re.DOTALL), errors
    return output


def catches_sigterm(process):
    mask = re.search(r"SigCgt:\s*(\w+)", Path(f"/proc/{process.pid}/status").read_text())[1]
    return int(mask, 16) >> (signal.SIGTERM - 1) & 1


def test_the_readme(hqueue_broker, tmp_path):
    [code] = examples("README.md")
    assert len(code.splitlines()) <= 15
    output = run(code, hqueue_broker, "jobs", tmp_path, logs="task bill has failed for good: .*Reject: not approved\n")
    assert sorted(re.findall(r"billed order (\d)", output)) == ["0", "1"]
    assert len(rows(hqueue_broker, "dlq", "list", "jobs", "tasks")) == 1


def test_the_optional_argument_fits_old_and_new_code(tmp_path: Path) -> None:
    [parameter] = re.findall(r"^\| Python \|.*`(.*)`", (ROOT / "docs/workers.md").read_text(), re.MULTILINE)
    tasks = Tasks("jobs")
    file = tmp_path / "example.py"
    file.write_text("@tasks.task(name='mail')\ndef mail(to, " + parameter.replace("\\|", "|") + "): sent.append(cc)")
    module = runpy.run_path(str(file), {"tasks": tasks, "sent": []})
    with tasks.recording() as enqueued:
        module["mail"].enqueue("ann")
        module["mail"].enqueue("ann", cc="bob")
    assert [job.arguments for job in enqueued] == [{"to": "ann"}, {"to": "ann", "cc": "bob"}]
    for job in enqueued:
        module["mail"].call(**job.arguments)
    assert module["sent"] == [None, "bob"]


FIRST_JOB, *MANUAL = examples("docs/python.md")


def blocks_under(heading: str, language: str) -> list[str]:
    rest = (ROOT / "docs/python.md").read_text().split(f"\n## {heading}\n")[1]
    section = rest.split("\n## ")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)


def test_the_tests_of_the_first_job(tmp_path: Path) -> None:
    (tmp_path / "greetings.py").write_text(FIRST_JOB)
    [tests] = blocks_under("Test", "python")
    (tmp_path / "test_greetings.py").write_text(tests)
    command = [sys.executable, "-m", "pytest", "-q"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "2 passed" in done.stdout


@pytest.mark.parametrize("heading", ["A first job", "A worker in production"])
def test_a_worker_runs_the_first_job(hqueue_broker: Broker, tmp_path: Path, heading: str) -> None:
    (tmp_path / "greetings.py").write_text(FIRST_JOB)
    enqueue = blocks_under("A first job", "sh")[0]
    subprocess.run([sys.executable, *shlex.split(enqueue)[1:]], cwd=tmp_path, timeout=TIMEOUT, check=True)
    health_file = tmp_path / "health"
    work = blocks_under(heading, "sh")[-1].replace("/tmp/worker", str(health_file))
    with subprocess.Popen([sys.executable, *shlex.split(work)[1:]], cwd=tmp_path, stdout=subprocess.PIPE, text=True) as worker:
        try:
            wait_until_consumed(hqueue_broker, "greetings")
            if "--health-file" in work:
                wait(health_file.exists)
            worker.terminate()
            output, _ = worker.communicate(timeout=TIMEOUT)
        finally:
            worker.kill()
    assert worker.returncode == 0
    assert "Hello, ann" in output


# `print` writes each argument and its newline separately. Where two threads can print, an example therefore passes one string, and its
# pattern is not anchored.
PRINTS = [
    r"^queued\nTrue\nmail to ann@example.com: attempt 1$",
    "^100\nFalse True$",
    r"\Aindexed 7\n\Z",
    '^True\n{"report":17} queued\nno worker has run it yet$',
    "^encoded 1\nencoded 2$",
    r"^2 \d+:\d+ False\n\d+:\d+$",
    "^True\nTrue True$",
    "paid k b'17' 1",
    "^17$",
    r"ACTIVE \d",
    r"(?s)\d+:\d+ b'17'.*^b'17'",
    "(?s)Receipt.*b'order 18'",
]


@pytest.mark.parametrize(("code", "prints"), list(zip(MANUAL, PRINTS, strict=True)), ids=range(len(MANUAL)))
def test_the_manual(hqueue_broker, tmp_path, code, prints):
    hqueue_broker.create_queue("orders", 4)
    with hqueue_sdk.connect(hqueue_broker.url) as client:
        client.queue("orders").put("paid", "17", key="k")
        client.queue("orders").put("paid", "no key, no JSON")
    queue = "jobs" if "Tasks(" in code else "orders"
    assert re.search(prints, run(code, hqueue_broker, queue, tmp_path), re.MULTILINE)
