"""Runs the application's workers as processes, and its clients in the test."""

import contextlib
import functools
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import celery_shop
import pytest
from helpers import TIMEOUT, rows, wait

POOLS = ("prefork", "threads", "gevent")


def pools(*in_ci):
    return pytest.mark.parametrize("pool", in_ci if os.environ.get("HQUEUE_TEST_TIER") == "ci" else POOLS)


class Program:
    def __init__(self, command, log, environment):
        self._log = log
        with log.open("w") as output:
            self.process = subprocess.Popen(command, cwd=log.parent, env=environment, stdout=output, stderr=output, start_new_session=True)

    @property
    def output(self):
        return self._log.read_text()

    def expect(self, text):
        wait(lambda: text in self.output or self.process.poll() is not None)
        assert text in self.output

    def stop(self):
        self.process.terminate()
        assert self.process.wait(TIMEOUT) == 0

    def kill(self):
        """Also kills its children."""
        if self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


class Shop:
    def __init__(self, broker, redis_url, directory):
        self.broker = broker
        self.settings = {"broker_url": broker.url, "result_backend": redis_url, "task_acks_late": True, "worker_prefetch_multiplier": 1}
        """Change these before the first use of `app`."""
        self._directory = directory
        self._programs = []

    @functools.cached_property
    def app(self):
        return celery_shop.create(self.settings)

    @property
    def step(self):
        return self.app.tasks["step"]

    def start(self, *command, **variables):
        environment = os.environ | {"SHOP_SETTINGS": json.dumps(self.settings), "C_FORCE_ROOT": "1"} | variables
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, [str(Path(__file__).parent), os.environ.get("PYTHONPATH")]))
        environment["PATH"] = f"{Path(sys.executable).parent}:{environment['PATH']}"
        self._programs.append(Program(command, self._directory / f"{len(self._programs)}.log", environment))
        return self._programs[-1]

    def celery(self, *arguments):
        return self.start("celery", "-A", "celery_shop", *arguments)

    def worker(self, pool="threads", *flags, concurrency=2):
        # On a loaded machine, a new child can need more than the default of 4 s.
        self.settings["worker_proc_alive_timeout"] = TIMEOUT
        name = f"w{len(self._programs)}@test"
        worker = self.celery("worker", "--pool", pool, "-c", str(concurrency), "-n", name, "-l", "INFO", *flags)
        worker.expect(f"{name} ready")
        return worker

    def wait_for_pong(self):
        """With gevent, a worker is ready before it listens for commands."""
        wait(lambda: self.app.control.ping(timeout=5, limit=1))

    def begun(self, count=0):
        redis = self.app.backend.client
        wait(lambda: redis.llen("begun") >= count)
        return [name.decode() for name in redis.lrange("begun", 0, -1)]

    def release(self):
        self.app.backend.client.set("released", 1)

    def subscription(self):
        return rows(self.broker, "status", "celery")[0]["subscriptions"][0]

    def add_subscriber(self, *flags):
        self.broker.create_queue("celery")
        self.broker.run("add_subscriber", "celery", "celery", "--ordering", "key", "--keyless", "parallel", "--max-run-time", "7d", *flags)

    def close(self):
        for program in self._programs:
            program.kill()
            print(program.output)
