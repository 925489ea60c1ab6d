"""Runs the manual's applications in real web servers, with the manual's commands."""

import contextlib
import http.client
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from helpers import TIMEOUT, fill, freeze, reserve_port, rows, values, wait, wait_until_consumed

import hqueue_sdk
from hqueue_sdk.testing import Broker

PACKAGE = Path(__file__).resolve().parent.parent

# The rest of an application, which is slow to load. Its `print` makes the example's listener a job that lasts until the drain.
REST_OF_THE_APPLICATION = """
import concurrent.futures, os, time

time.sleep(1)

def print(value, flush):
    os.write(1, b"begun\\n")
    while "subscriber" not in globals() or subscriber.state.name != "STOPPING":
        time.sleep(0.01)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(os.write, 1, b"finished\\n").result()
"""


@contextlib.contextmanager
def serving(server: str, port: int, url: str, directory: Path, flags: str = "", rest: str = "") -> Iterator[subprocess.Popen[bytes]]:
    manual = (PACKAGE / "../../docs/python.md").read_text()
    [(command, code)] = re.findall(rf"Run `({server} [^`]*)`.*?```python\n(.*?)```", manual, re.DOTALL)
    (directory / "shop.py").write_text(code + rest)
    [hooks] = re.findall(r"as `gunicorn.conf.py`.*?```python\n(.*?)```", manual, re.DOTALL)
    (directory / "gunicorn.conf.py").write_text(hooks)
    environment = os.environ | {"HQUEUE_CONNECT": url, "HOME": str(directory)}
    environment["PATH"] = str(Path(sys.executable).parent)
    with (directory / "log").open("ab") as log:
        words = shlex.split(command.replace("8000", str(port))) + shlex.split(flags)
        process = subprocess.Popen(
            words, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        print((directory / "log").read_text())


@pytest.fixture
def port() -> Iterator[int]:
    with reserve_port() as reservation:
        yield reservation.getsockname()[1]


@pytest.mark.parametrize(("server", "workers"), [("uwsgi", 2), ("gunicorn", 2), ("uvicorn", 1)])
def test_a_server_survives_a_broker_restart_and_sigterm(
    hqueue_broker: Broker, tmp_path: Path, port: int, server: str, workers: int
) -> None:
    broker, sent = hqueue_broker, []

    def order() -> str | None:
        """Sends a message through the server, and returns its subscriber's state."""
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
        with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
            connection.request("GET", f"/?order-{len(sent)}")
            sent.append(f"order-{len(sent)}")
            return connection.getresponse().read().decode()
        return None

    def consumed() -> list[str]:
        return re.findall(r"b'(order-\d+)'", (tmp_path / "log").read_text())

    def are_attached() -> bool:
        return [len(each["endpoints"]) for each in rows(broker, "status", "orders")[0]["subscriptions"]] == [workers]

    broker.create_queue("orders", 4)
    with serving(server, port, broker.url.replace("127.0.0.1", "localhost"), tmp_path) as process:
        wait(are_attached)
        wait(lambda: order() == "ACTIVE")
        wait(lambda: set(consumed()) == set(sent))
        broker.kill()
        wait(lambda: order() == "CONNECTING")
        broker.start()
        wait(are_attached)
        wait(lambda: order() == "ACTIVE")
        wait(lambda: set(consumed()) == set(sent))
        wait_until_consumed(broker, "orders")

        freeze(broker)
        for _ in range(10):
            order()
        resume = threading.Timer(1.5, broker.process.send_signal, [signal.SIGCONT])
        # The signal arrives during a request, and the workers begin to exit while these messages are unsent.
        with socket.create_connection(("127.0.0.1", port), TIMEOUT) as unfinished, contextlib.suppress(ConnectionError):
            unfinished.sendall(f"GET /?order-{len(sent)} HTTP/1.0\r\n".encode())
            time.sleep(0.2)
            process.terminate()
            resume.start()
            time.sleep(0.3)
            unfinished.sendall(b"\r\n")
            if unfinished.recv(4096):
                sent.append(f"order-{len(sent)}")
        resume.join()
        assert process.wait(TIMEOUT) in (0, -signal.SIGTERM)
    assert not re.search("Traceback|dropped|did not drain", (tmp_path / "log").read_text())
    with hqueue_sdk.connect(broker.url) as client:
        assert sorted(values(client.queue("orders").scan())) == sorted(sent)
        wait(lambda: client.queue("orders").lag("billing").messages == len(sent) - len(set(consumed())))


@pytest.mark.parametrize(
    ("server", "flags"), [("uwsgi", "--processes 1"), ("gunicorn", "--workers 1"), ("gunicorn", "--workers 1 --worker-class sync --preload")]
)
def test_a_backlog_runs_only_while_the_whole_application_works(
    hqueue_broker: Broker, tmp_path: Path, port: int, server: str, flags: str
) -> None:
    log = tmp_path / "log"
    hqueue_broker.create_queue("orders", 1)
    hqueue_broker.run("add_subscriber", "orders", "billing")
    with hqueue_sdk.connect(hqueue_broker.url) as client:
        orders = client.queue("orders")
        fill(orders, 20)
        with serving(server, port, hqueue_broker.url, tmp_path, flags, REST_OF_THE_APPLICATION) as process:
            wait(lambda: re.search(r"begun|b'0'", log.read_text()))
            # An answer shows that the worker handles signals. The request adds a message to the backlog.
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
                connection.request("GET", "/?order")
                assert connection.getresponse().read()
            process.terminate()
            assert process.wait(TIMEOUT) in (0, -signal.SIGTERM)
        assert re.findall(r"begun|finished|b'\d+'|Traceback", log.read_text()) == ["begun", "finished"]
        wait(lambda: orders.lag("billing").messages == 20)
