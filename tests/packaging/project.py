"""A user's project outside the checkout, with only the given tools on its path."""

import contextlib
import os
import re
import shutil
import signal
import subprocess

from containers import ROOT, wait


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
            wait("the dead letter", lambda: "not approved" in self.run(hqueue, "jobs", "jobs", "tasks", "--state", "dead"))
            (self.directory / "approved").touch()
            self.run(hqueue, "retry", "jobs", "--task", "bill", "--yes")
            wait("the retry", lambda: "billed order 2" in log.read_text())
            assert sorted(re.findall(r"billed order (\d)", log.read_text())) == ["0", "1", "2"]
