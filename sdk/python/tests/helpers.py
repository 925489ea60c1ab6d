import json
import os
import signal
import socket
import subprocess
import sys
import time
import traceback

TIMEOUT = 60


def wait(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out at {_call_site()}"
        time.sleep(0.02)


def _call_site() -> str:
    """Describes the call of `wait` in one line, because pytest's summary shows no more."""
    frame = traceback.extract_stack(limit=3)[0]
    return f"{os.path.basename(frame.filename)}:{frame.lineno}: {frame.line}"


def reserve_port() -> socket.socket:
    """The socket is bound without listening. A server can use its port, but the kernel gives that to no other process."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


def freeze(broker):
    """The broker's threads keep running for a moment after the signal, so this waits until all have stopped."""
    broker.process.send_signal(signal.SIGSTOP)
    os.waitpid(broker.process.pid, os.WUNTRACED)


def values(messages):
    return [message.text() for message in messages]


def fill(queue, count, partition=0, padding=""):
    expected = [f"{n}{padding}" for n in range(count)]
    with queue.producer() as producer:
        for value in expected:
            producer.send("t", value, partition=partition)
    return expected


def rows(broker, *arguments):
    return [json.loads(line) for line in broker.run(*arguments, "--format", "json").splitlines()]


def subscription(broker):
    return rows(broker, "status", "q")[0]["subscriptions"][0]


def wait_until_consumed(broker, queue="q"):
    """The lag of a subscriber that is still opening its partitions is 0 too, but not exact."""

    def lags():
        return {(each["lag_messages"], each.get("lag_exact", True)) for each in rows(broker, "status", queue)[0]["subscriptions"]}

    wait(lambda: lags() == {(0, True)})


def dead_letters(broker):
    """Later messages wait only briefly for a dead letter to be stored, but the lag includes it."""
    wait_until_consumed(broker)
    return [row["value"] for row in rows(broker, "dlq", "list", "q", "s")]


def add_subscriber(broker, *flags):
    broker.run("add_subscriber", "q", "s", "--from", "earliest", "--retry-min", "20ms", "--retry-max", "50ms", *flags)


def run_python(code, *arguments):
    done = subprocess.run([sys.executable, "-c", code, *arguments], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode == 0, done.stderr
    return done
