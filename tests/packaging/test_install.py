"""The wheels and the npm packages work outside the checkout, with no compiler on the path."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys

import pytest
from containers import PATIENCE, ROOT, wait


class Project:
    def __init__(self, directory, tools):
        self.directory = directory
        path = directory / "tools"
        path.mkdir()
        for tool in tools:
            (path / tool).symlink_to(shutil.which(tool))
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("HQUEUE_", "PYTHONPATH"))}
        self.environment["PATH"] = str(path)

    def run(self, *command, code=0, stdin=""):
        done = subprocess.run(command, cwd=self.directory, env=self.environment, input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    @contextlib.contextmanager
    def start(self, name, *command, until):
        log = self.directory / f"{name}.log"
        with log.open("w") as output:
            process = subprocess.Popen(command, cwd=self.directory, env=self.environment, stdout=output, stderr=output, process_group=0)
        try:
            wait(until, lambda: until in log.read_text() or process.poll() is not None)
            assert process.poll() is None, log.read_text()
            yield process, log
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    @contextlib.contextmanager
    def broker(self, hqueue):
        command = [hqueue, "standalone", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        with self.start("broker", *command, until="hqueue: serving on") as (process, log):
            self.environment["HQUEUE_CONNECT"] = re.search(r"hqueue: serving on ([^,]+),", log.read_text())[1]
            yield process

    def save_example(self, page, name):
        example = re.search(rf"<!-- file: {name} -->\n```\w+\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
        (self.directory / name).write_text(example[1])

    def bill_three_orders(self, hqueue, *worker):
        with self.broker(hqueue), self.start("worker", *worker, until="billed order 1") as (_, log):
            wait("the dead letter", lambda: "not approved" in self.run(hqueue, "dlq", "list", "jobs", "tasks"))
            (self.directory / "approved").touch()
            assert "1 accepted" in self.run(hqueue, "dlq", "redrive", "jobs", "tasks", "--yes")
            assert re.findall(r"billed order (\d)", log.read_text()) == ["0", "1", "2"]


@pytest.fixture(scope="module")
def python(packages, tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("python"), [])
    project.run(sys.executable, "-m", "venv", "env")
    project.run("env/bin/pip", "install", *packages.glob("*.whl"))
    return project


@pytest.fixture(scope="module")
def node(packages, tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("node"), ["node", "npm", "sh"])
    project.run("npm", "init", "--yes")
    project.run("npm", "install", "--no-audit", "--ignore-scripts", *packages.glob("*.tgz"))
    return project


LAUNCHER = "node_modules/.bin/hqueue"


def test_the_wheels_run_the_task_example(python):
    python.save_example("README.md", "billing.py")
    python.bill_three_orders("env/bin/hqueue", "env/bin/python", "billing.py")


def test_the_npm_packages_run_the_task_example(node):
    node.save_example("docs/install.md", "billing.mjs")
    node.bill_three_orders(LAUNCHER, "node", "billing.mjs")


def test_the_python_test_broker_finds_the_wheel(python):
    assert "127.0.0.1:" in python.run("env/bin/python", "-c", "from hqueue_sdk.testing import Broker\nwith Broker() as b: print(b.url)")


def test_the_typescript_test_broker_finds_the_npm_package(node):
    program = 'require("hqueue-sdk/testing").Broker.start().then((broker) => { console.log(broker.url); return broker.close(); })'
    assert "127.0.0.1:" in node.run("node", "--eval", program)


def test_the_lock_file_installs_again(node):
    node.run("npm", "ci", "--no-audit")
    assert node.run(LAUNCHER, "--version").startswith("hqueue ")


def test_the_launcher_passes_on_arguments_input_and_the_exit_code(node):
    assert "'two $words'" in node.run(LAUNCHER, "two $words", code=2)
    assert "a typed line" in node.run(LAUNCHER, "demo", stdin="a typed line\n")


@pytest.mark.parametrize("send", [os.kill, os.killpg])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_to_the_launcher_stops_the_broker_gracefully(node, send, number):
    with node.broker(LAUNCHER) as process:
        send(process.pid, number)
        assert process.wait(PATIENCE) == 0


def test_killing_the_launcher_leaves_no_broker(node):
    with node.broker(LAUNCHER) as process:
        process.kill()
        process.wait()
        with pytest.raises(ProcessLookupError):
            os.killpg(process.pid, 0)


def test_the_launcher_names_a_missing_package(node, tmp_path):
    shutil.copytree(node.directory / "node_modules/hqueue-server", tmp_path / "alone")
    assert "install the file hqueue-server-linux-" in node.run(tmp_path / "alone/hqueue.bin", code=1)
