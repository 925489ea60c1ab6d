"""A PostgreSQL server of a test's own."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import psycopg
from helpers import TIMEOUT, reserve_port, wait


class Postgres:
    def __init__(self):
        self._programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
        # The server refuses to run as root, and its user may be unable to enter TMPDIR.
        self._user = "postgres" if os.getuid() == 0 else None
        self._directory = tempfile.mkdtemp(prefix="hqueue-postgres-", dir="/tmp")
        if self._user:
            shutil.chown(self._directory, self._user)
        self._reservation = reserve_port()
        self.port = self._reservation.getsockname()[1]
        self.url = f"postgres://postgres@127.0.0.1:{self.port}/postgres"
        assert self._spawn("initdb", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync").wait(TIMEOUT) == 0
        self._start()

    def sql(self, statement):
        with psycopg.connect(self.url, autocommit=True) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def restart(self):
        self._stop()
        self._start()

    def close(self):
        self._stop()
        self._reservation.close()
        shutil.rmtree(self._directory)

    def _spawn(self, program, *arguments):
        command = [self._programs / program, "-D", "data", *arguments]
        return subprocess.Popen(command, cwd=self._directory, user=self._user, stdout=subprocess.DEVNULL)

    def _start(self):
        self._server = self._spawn("postgres", "-F", "-h", "127.0.0.1", "-p", str(self.port), "-k", "", "-c", "shared_buffers=8MB")
        wait(self._is_ready)

    def _is_ready(self):
        assert self._server.poll() is None
        try:
            return self.sql("SELECT 1")
        except psycopg.OperationalError:
            return False

    def _stop(self):
        self._server.send_signal(signal.SIGINT)
        self._server.wait(TIMEOUT)
