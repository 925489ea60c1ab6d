"""The adapter's `tasks` command."""

import asyncio
import contextlib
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
    def __init__(self, *, autocommit: bool) -> None:
        self.autocommit = autocommit

    def cursor(self) -> "FakeConnection":
        return self

    def execute(self, statement: str, parameters: Sequence[object]) -> None:
        say("statement", statement)
        for each in parameters:
            if each is not None:
                say("parameter", each)

    def close(self) -> None:
        pass


CONNECTIONS = {"fake": FakeConnection(autocommit=False), "autocommit": FakeConnection(autocommit=True)}


def describe(error: Exception) -> list[object]:
    is_uncertain = isinstance(error, hqueue_sdk.Error) and error.maybe_stored
    return [code(error), "maybe"] if is_uncertain else [code(error)]


def report_failures(outcomes: Sequence[object]) -> None:
    for index, outcome in enumerate(outcomes):
        if isinstance(outcome, Exception):
            print(outcome, file=sys.stderr)
            say("failed", index, *describe(outcome))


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
            found[keyword] = CONNECTIONS[text]
        elif name == "unique":
            found[keyword] = text != "false"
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
        variables = {"retry_for": "RETRY_MS", "dedup_window": "DEDUP_MS"}
        settings: dict[str, Any] = {name: int(os.environ[variable]) / 1000 for name, variable in variables.items() if variable in os.environ}
        self._tasks = Tasks(queue, **settings)
        self._recordings = contextlib.ExitStack()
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

    def wait(self, job_id: str, milliseconds: str) -> str:
        return status_text(self._tasks.wait(job_id, int(milliseconds) / 1000))

    def counts(self, task: str | None = None) -> str:
        counts = self._tasks.counts(task)
        scheduled = "-" if counts.scheduled is None else counts.scheduled
        return f"{scheduled} {counts.queued} {counts.running} {counts.retrying} {counts.dead} {str(counts.is_paused).lower()}"

    def jobs(self, state: str, *words: str) -> str:
        count = 0
        for job in self._tasks.jobs(state, **keywords(words)):
            say("job", job.job_id, job.task, job.key, job.status.state)
            count += 1
        return str(count)

    def retry_job(self, job_id: str) -> str:
        return str(self._tasks.retry_job(job_id)).lower()

    def pause(self, task: str | None = None) -> None:
        self._tasks.pause(task)

    def unpause(self, task: str | None = None) -> None:
        self._tasks.unpause(task)

    def together(self, file: str) -> None:
        jobs = read_jobs(file)
        with ThreadPoolExecutor(len(jobs)) as pool:
            results = [pool.submit(self.enqueue, *words) for words in jobs]
        report_failures([result.exception() for result in results])

    def in_order(self, file: str) -> None:
        async def enqueue_all() -> Sequence[object]:
            calls = [self._declared[task].using(**keywords(words)).aenqueue(value) for task, value, *words in read_jobs(file)]
            return await asyncio.gather(*calls, return_exceptions=True)

        report_failures(asyncio.run(enqueue_all()))

    def record(self) -> None:
        self._recordings.enter_context(self._tasks.recording())

    def many(self, file: str) -> str:
        def jobs() -> Iterator[PreparedJob]:
            for task, value, *words in lines:
                if task == "cancel":
                    say("cancelled", self.cancel(value))
                else:
                    yield self._declared[task].using(**keywords(words)).job(value)

        lines = read_jobs(file)
        has_cancel = any(words[0] == "cancel" for words in lines)
        try:
            return str(self._tasks.enqueue_many(jobs() if has_cancel else list(jobs())))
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
            say("fatal", "HUNG" if isinstance(error, hqueue_sdk.HungError) else code(error))
            os._exit(1)


def main(queue: str, *declarations: str) -> None:
    logging.basicConfig()
    service = Service(queue, declarations)
    for call, *arguments in map(str.split, sys.stdin):
        try:
            say("return", *filter(None, [getattr(service, call.replace("-", "_"))(*arguments)]))
        except (hqueue_sdk.Error, ValueError) as error:
            print(error, file=sys.stderr)
            if call == "wait" and isinstance(error, TimeoutError):
                say("raise", "TIMEOUT")
            else:
                say("raise", *(describe(error) if call == "enqueue" else [code(error)]))
    service.close()
    say("closed")
