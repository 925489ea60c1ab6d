"""Works on the queue `q` as the subscriber `s`. A job's topic says what it does, and a line on standard input ends the long jobs."""

import sys
import threading

import hqueue_sdk

finish = threading.Event()


def charge_card(reason: str) -> None:
    raise ValueError(reason)


def work(message: hqueue_sdk.Message) -> None:
    if message.topic == "encode":
        finish.wait()
    elif message.topic == "later":
        raise hqueue_sdk.Busy("rate limit", retry_after=1800)
    else:
        charge_card(message.text())


with hqueue_sdk.connect() as client, client.queue("q").subscribe("s", work):
    sys.stdin.readline()
    finish.set()
    print("done", flush=True)
    sys.stdin.read()
