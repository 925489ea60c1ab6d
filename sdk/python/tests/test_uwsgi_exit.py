"""uWSGI runs no Python exit hook in a busy worker, which must still store the messages of the requests that it has answered."""

import contextlib
import http.client
import json
import re
import signal
import socket
from pathlib import Path

import pytest
from helpers import TIMEOUT, values, wait
from test_servers import serving

import hqueue_sdk
from hqueue_sdk.testing import Broker

# The subscriber's state shows when the exit has begun.
REST_OF_THE_APPLICATION = """
import os, threading, time

answer = application

def report_exit():
    os.write(1, b"subscribed\\n")
    while subscriber.state.name not in ("STOPPING", "STOPPED"):
        time.sleep(0.01)
    os.write(1, b"exiting\\n")

def start():
    start_worker()
    threading.Thread(target=report_exit, daemon=True).start()

uwsgi.post_fork_hook = start

def application(environ, start_response):
    if environ["PATH_INFO"] == "/slow":
        time.sleep(3600)
    return answer(environ, start_response)
"""


def worker_status(directory: Path) -> object:
    with socket.socket(socket.AF_UNIX) as stats, stats.makefile() as report:
        stats.connect(str(directory / "stats"))
        return json.load(report)["workers"][0]["status"]


@pytest.mark.parametrize("threads", [1, 2])
@pytest.mark.parametrize(
    ("last_request", "stop"),
    [(b"GET / HTTP/1.0\r\n", signal.SIGTERM), (b"GET /slow HTTP/1.0\r\n\r\n", signal.SIGINT)],
    ids=["graceful-stop-while-receiving", "immediate-stop-while-handling"],
)
def test_a_busy_worker_stores_its_messages(hqueue_broker: Broker, tmp_path: Path, last_request: bytes, stop: int, threads: int) -> None:
    log = tmp_path / "log"
    hqueue_broker.create_queue("orders", 1)
    flags = f"--processes 1 --threads {threads} --stats {tmp_path / 'stats'}"
    with serving("uwsgi", 0, hqueue_broker.url, tmp_path, flags, REST_OF_THE_APPLICATION) as process:
        wait(lambda: "subscribed" in log.read_text())
        [port] = re.findall(r"TCP address 127.0.0.1:(\d+)", log.read_text())
        hqueue_broker.kill()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(port), timeout=TIMEOUT)) as answered:
            answered.request("GET", "/?order")
            assert answered.getresponse().status == 202
        wait(lambda: worker_status(tmp_path) == "idle")
        with socket.create_connection(("127.0.0.1", int(port)), TIMEOUT) as unanswered:
            unanswered.sendall(last_request)
            wait(lambda: worker_status(tmp_path) == "busy")
            process.send_signal(stop)
            wait(lambda: "exiting" in log.read_text() or process.poll() is not None)
        hqueue_broker.start()
        assert process.wait(TIMEOUT) == 0
    assert not re.search("Traceback|dropped|Segmentation", log.read_text())
    with hqueue_sdk.connect(hqueue_broker.url) as client:
        assert values(client.queue("orders").scan()) == ["order"]
