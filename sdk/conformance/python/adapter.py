"""The Python SDK's conformance adapter. ../README.md specifies it."""

import functools
import sys

import calls
import hqueue_sdk
import tasks
from events import code, handle, handle_batch, report, say
from hqueue_sdk import Queue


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
            print(error, file=sys.stderr)
            say("error", value, code(error))


def produce(queue: Queue) -> None:
    producer = queue.producer()
    for topic, key, value in map(str.split, sys.stdin):
        producer.send(topic, value, key=None if key == "-" else key).add_done_callback(functools.partial(report, value))
    try:
        producer.close()
    except hqueue_sdk.Error as error:
        print(error, file=sys.stderr)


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
        if sys.argv[1] == "calls":
            calls.main(*sys.argv[2:])
        elif sys.argv[1] == "tasks":
            tasks.main(*sys.argv[2:])
        else:
            main(*sys.argv[1:])
    except (hqueue_sdk.Error, ValueError) as failure:
        print(failure, file=sys.stderr)
        say("fatal", code(failure))
        sys.exit(1)
