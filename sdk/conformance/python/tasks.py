"""The adapter's `tasks` command."""

import logging
import os
import sys
import threading
from collections.abc import Sequence
from typing import Any

import hqueue_sdk
from events import code, follow, say
from hqueue_sdk.tasks import Tasks, current_message

DURATIONS = ("retry-min", "retry-max", "timeout", "expires", "every", "delay")


def keywords(words: Sequence[str]) -> dict[str, Any]:
    """Converts the options of a task or a job."""
    found: dict[str, Any] = {}
    for word in words:
        name, _, text = word.partition("=")
        keyword = name.replace("-", "_")
        if name == "header":
            found.setdefault("headers", {}).update([text.split("=", 1)])
        elif name == "attempts":
            found[keyword] = int(text)
        elif name in DURATIONS:
            found[keyword] = int(text) / 1000
        else:
            found[keyword] = text or True
    return found


def handle(script: object = "") -> None:
    if not isinstance(script, str):
        raise TypeError("the script must be a string")
    follow(script or current_message().topic, current_message())


class Service:
    def __init__(self, queue: str, declarations: Sequence[str]) -> None:
        self._tasks = Tasks(queue)
        self._worker: threading.Thread | None = None
        self._declared = {}
        for declaration in declarations:
            name, *words = declaration.split(",")
            self._declared[name] = self._tasks.task(name=name, **keywords(words))(handle)

    def enqueue(self, task: str, value: str, *words: str) -> None:
        self._declared[task].using(**keywords(words)).enqueue(value)

    def cancel(self, name: str, key: str | None = None) -> str:
        return str(self._tasks.cancel(name, key=key)).lower()

    def work(self, concurrency: str, *words: str) -> None:
        self._worker = threading.Thread(target=self._run, args=(int(concurrency), dict(word.split("=", 1) for word in words)))
        self._worker.start()

    def close(self) -> None:
        if self._worker is not None:
            self._tasks.stop()
            self._worker.join()

    def _run(self, concurrency: int, options: dict[str, str]) -> None:
        try:
            self._tasks.run(concurrency=concurrency, options=options)
        except hqueue_sdk.Error as error:
            print(error, file=sys.stderr)
            say("fatal", code(error))
            os._exit(1)


def main(queue: str, *declarations: str) -> None:
    logging.basicConfig()
    service = Service(queue, declarations)
    for call, *arguments in map(str.split, sys.stdin):
        try:
            say("return", *filter(None, [getattr(service, call)(*arguments)]))
        except (hqueue_sdk.Error, ValueError) as error:
            print(error, file=sys.stderr)
            say("raise", code(error))
    service.close()
    say("closed")
