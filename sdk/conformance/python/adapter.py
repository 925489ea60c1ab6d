"""The Python SDK's conformance adapter. ../README.md specifies it."""

import functools
import sys
import threading
import time
from collections import Counter

import hqueue_sdk
from hqueue_sdk import Message, Queue

lock = threading.Lock()
handled: Counter[str] = Counter()


def say(*words: object) -> None:
    with lock:
        print(*("-" if word is None else word for word in words), flush=True)


def code(error: Exception) -> str:
    print(error, file=sys.stderr)
    return error.code.name if isinstance(error, hqueue_sdk.BrokerError) else "CLIENT"


def put(queue: Queue) -> None:
    for topic, key, value, *words in map(str.split, sys.stdin):
        options = [word.split("=", 1) for word in words]
        named = dict(options)
        try:
            receipt = queue.put(
                topic,
                value,
                key=None if key == "-" else key,
                headers=dict(text.split("=", 1) for name, text in options if name == "header"),
                idempotency_key=named.get("idempotency"),
                delay=int(named.get("delay", 0)) / 1000,
            )
            say("duplicate" if receipt.duplicate else "ok", value, receipt.partition, receipt.id)
        except (hqueue_sdk.Error, ValueError) as error:
            say("error", value, code(error))


def report(value: str, delivery: hqueue_sdk.Delivery) -> None:
    try:
        receipt = delivery.result()
        say("ok", value, receipt.partition, receipt.id)
    except hqueue_sdk.Error as error:
        say("error", value, code(error))


def produce(queue: Queue) -> None:
    producer = queue.producer()
    for topic, key, value in map(str.split, sys.stdin):
        producer.send(topic, value, key=None if key == "-" else key).add_done_callback(functools.partial(report, value))
    try:
        producer.close()
    except hqueue_sdk.Error as error:
        print(error, file=sys.stderr)


def handle(message: Message) -> None:
    value = message.text()
    say("begin", value, message.partition, message.id, message.key, message.attempt)
    name, *steps = value.split("/")
    with lock:
        step = steps[handled[value]] if handled[value] < len(steps) else ""
        handled[value] += 1
    if step == "fail":
        raise RuntimeError(f"failed {name}")
    if step == "busy":
        raise hqueue_sdk.Busy
    if step == "reject":
        raise hqueue_sdk.Reject(f"rejected {name}")
    if step.startswith("sleep"):
        time.sleep(int(step.removeprefix("sleep")) / 1000)
    say("done", value)


def handle_batch(messages: list[Message]) -> None:
    for index, message in enumerate(messages):
        try:
            handle(message)
        except Exception as error:
            raise hqueue_sdk.FailedAt(index, error) from error


def listen(queue: Queue, is_batch: bool, name: str, concurrency: str) -> None:
    if is_batch:
        subscriber = queue.subscribe_batch(name, handle_batch, start="earliest", concurrency=int(concurrency))
    else:
        subscriber = queue.subscribe(name, handle, start="earliest", concurrency=int(concurrency))
    with subscriber:
        say("ready")
        sys.stdin.read()
    say("closed")


def main(command: str, name: str, *arguments: str) -> None:
    with hqueue_sdk.connect() as client:
        queue = client.queue(name)
        if command == "put":
            put(queue)
        elif command == "produce":
            produce(queue)
        elif command == "scan":
            for message in queue.scan():
                say("message", message.text(), message.partition, message.id, message.topic, message.key)
        else:
            listen(queue, command == "listen-batch", *arguments)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except (hqueue_sdk.Error, ValueError) as failure:
        say("fatal", code(failure))
        sys.exit(1)
