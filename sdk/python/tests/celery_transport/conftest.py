import os
import subprocess
import tempfile
from pathlib import Path

import pytest
import redis
from celery.backends.redis import ResultConsumer
from celery_rig import Shop
from helpers import wait


@pytest.fixture(autouse=True)
def no_ambient_celery(monkeypatch):
    for name in list(os.environ):
        if name.startswith("CELERY_"):
            monkeypatch.delenv(name)


@pytest.fixture(scope="session")
def redis_socket():
    # The path of a Unix socket must be short.
    with tempfile.TemporaryDirectory(prefix="hqueue-redis-", dir="/tmp") as directory:
        log = Path(directory, "log")
        log.touch()
        path = f"{directory}/socket"
        with subprocess.Popen(["redis-server", "--port", "0", "--unixsocket", path, "--save", "", "--logfile", log], cwd=directory) as server:
            try:
                wait(lambda: "ready to accept" in log.read_text().lower())
                yield path
                # A result unsubscribes when it is collected, which can be at exit, and would keep trying to reconnect.
                ResultConsumer.cancel_for = lambda *_: None
            finally:
                server.kill()


@pytest.fixture
def shop(hqueue_broker, redis_socket, tmp_path):
    with redis.Redis(unix_socket_path=redis_socket) as client:
        client.flushall()
    shop = Shop(hqueue_broker, f"redis+socket://{redis_socket}", tmp_path)
    yield shop
    shop.close()
