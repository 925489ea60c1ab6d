"""The adapter's `tasks` command."""

import logging
import os
import sys
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import hqueue_sdk
from events import code, follow, say, status_text
from hqueue_sdk.tasks import EnqueueManyError, PreparedJob, Task, Tasks, current_message

DURATIONS = ("retry-min", "retry-max", "timeout", "expires", "every", "delay")


class FakeConnection:
    def cursor(self) -> "FakeConnection":
        return self

    def execute(self, statement: str, parameters: Sequence[object]) -> None:
        say("statement", statement)
        for each in parameters:
            if each is not None:
                say("parameter", each)

    def close(self) -> None:
        pass


def describe(error: Exception) -> list[object]:
    is_uncertain = isinstance(error, hqueue_sdk.Error) and error.maybe_stored
    return [code(error), "maybe"] if is_uncertain else [code(error)]


def read_jobs(file: str) -> list[list[str]]:
    return [line.split() for line in Path(file).read_text().splitlines()]


def keywords(words: Sequence[str]) -> dict[str, Any]:
    """Converts the options of a task or a job."""
    found: dict[str, Any] = {}
    for word in words:
        name, _, text = word.partition("=")
        keyword = name.replace("-", "_")
        if name == "header":
            found.setdefault("headers", {}).update([text.split("=", 1)])
        elif name == "idempotency":
            found["idempotency_key"] = text
        elif name == "transaction":
            found[keyword] = FakeConnection()
        elif name in ("attempts", "slots"):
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


def handle_untyped(number: object) -> None:
    say("number", number)


class Service:
    def __init__(self, queue: str, declarations: Sequence[str]) -> None:
        self._tasks = Tasks(queue, retry_for=int(os.environ["RETRY_MS"]) / 1000) if "RETRY_MS" in os.environ else Tasks(queue)
        self._worker: threading.Thread | None = None
        self._declared: dict[str, Task[..., None]] = {}
        for declaration in declarations:
            name, *words = declaration.split(",")
            options = keywords(words)
            handler = handle_untyped if options.pop("untyped", False) else handle
            self._declared[name] = self._tasks.task(name=name, **options)(handler)

    def enqueue(self, task: str, value: str, *words: str) -> str | None:
        receipt = self._declared[task].using(**keywords(words)).enqueue(value)
        return "duplicate" if receipt.duplicate else None

    def enqueue_id(self, task: str, value: str, *words: str) -> str:
        return self._declared[task].using(**keywords(words)).enqueue(value).job_id or "-"

    def status(self, job_id: str) -> str:
        return status_text(self._tasks.status(job_id))

    def together(self, file: str) -> None:
        jobs = read_jobs(file)
        with ThreadPoolExecutor(len(jobs)) as pool:
            results = [pool.submit(self.enqueue, *words) for words in jobs]
        for index, result in enumerate(results):
            if isinstance(error := result.exception(), Exception):
                print(error, file=sys.stderr)
                say("failed", index, *describe(error))

    def many(self, file: str) -> str:
        def jobs() -> Iterator[PreparedJob]:
            for task, value, *words in read_jobs(file):
                yield self._declared[task].using(**keywords(words)).job(value)

        try:
            return str(self._tasks.enqueue_many(jobs()))
        except EnqueueManyError as error:
            say("taken", error.taken)
            for each in error.failed:
                say("failed", each.index, *describe(each.error))
            raise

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
            say("return", *filter(None, [getattr(service, call.replace("-", "_"))(*arguments)]))
        except (hqueue_sdk.Error, ValueError) as error:
            print(error, file=sys.stderr)
            say("raise", *(describe(error) if call == "enqueue" else [code(error)]))
    service.close()
    say("closed")
