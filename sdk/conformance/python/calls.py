"""The adapter's `calls` command. Each method of `Application` is one call."""

import functools
import threading
from queue import SimpleQueue

import hqueue_sdk
from events import code, handle, report, say, status_text


def seconds(milliseconds: str | None) -> float | None:
    return None if milliseconds is None else int(milliseconds) / 1000


def on_error(error: hqueue_sdk.Error) -> None:
    say("callback", code(error))
    raise RuntimeError("the error callback fails on purpose")


class Application:
    def __init__(self, client: hqueue_sdk.Client) -> None:
        self._client = client
        self._subscribers: dict[str, hqueue_sdk.Subscriber] = {}
        self._reader: hqueue_sdk.Puller | hqueue_sdk.Scanner

    def create(self, queue: str, partitions: str) -> None:
        self._client.ensure_queue(queue, partitions=int(partitions), ttl=86400)

    def lag(self, queue: str, subscriber: str) -> str:
        return str(self._client.queue(queue).lag(subscriber).messages)

    def put(self, queue: str, value: str) -> str | None:
        return self._client.queue(queue).put("t", value).job_id

    def status(self, queue: str, job_id: str, subscriber: str | None = None) -> str:
        return status_text(self._client.queue(queue).job_status(job_id, subscriber))

    def producer(self, queue: str, size: str | None = None) -> None:
        self._producer = self._client.queue(queue).producer(**({"buffer_bytes": int(size)} if size else {}))

    def send(self, value: str, timeout: str | None = None) -> None:
        self._producer.send("t", value, timeout=seconds(timeout)).add_done_callback(functools.partial(report, value))

    def flush(self, timeout: str | None = None) -> None:
        self._producer.flush(seconds(timeout))

    def close(self, timeout: str | None = None) -> None:
        self._producer.close(seconds(timeout))

    def subscribe(self, queue: str, name: str, *words: str) -> None:
        named = dict(word.split("=", 1) for word in words)
        self._subscribers[name] = self._client.queue(queue).subscribe(
            name,
            handle,
            start=named.get("start"),
            topics=named.get("topic", ()),
            concurrency=int(named["concurrency"]) if "concurrency" in named else None,
            options={"ordering": named["ordering"]} if "ordering" in named else None,
        )

    def state(self, name: str) -> str:
        state, error = self._subscribers[name].state, self._subscribers[name].last_error
        return f"{state.name} {code(error) if error else '-'}"

    def pull(self, queue: str, name: str, *topics: str) -> None:
        self._reader = self._client.queue(queue).pull(name, start="earliest", topics=[each.removeprefix("topic=") for each in topics])

    def scanner(self, queue: str) -> None:
        self._reader = self._client.queue(queue).scan()

    def next(self) -> str:
        return next((message.value[:32].decode() for message in self._reader), "-")

    def commit(self) -> None:
        assert isinstance(self._reader, hqueue_sdk.Puller)
        self._reader.commit()


def serve(application: Application, caller: str, calls: SimpleQueue[list[str]]) -> None:
    while True:
        call, *arguments = calls.get()
        try:
            say("return", caller, *filter(None, [getattr(application, call)(*arguments)]))
        except (hqueue_sdk.Error, ValueError) as error:
            say("raise", caller, code(error))


def read(application: Application, wants_run: SimpleQueue[bool]) -> None:
    callers: dict[str, SimpleQueue[list[str]]] = {}
    # A daemon thread that is reading `sys.stdin` would hold its lock when the process exits.
    with open(0, encoding="utf-8", closefd=False) as lines:
        for caller, *call in map(str.split, lines):
            if call == ["run"]:
                wants_run.put(True)
                continue
            if caller not in callers:
                callers[caller] = SimpleQueue()
                threading.Thread(target=serve, args=(application, caller, callers[caller]), daemon=True).start()
            callers[caller].put(call)
    wants_run.put(False)


def main(threads: str | None = None) -> None:
    """Only the main thread can handle signals, so it is kept free for `run`."""
    client = hqueue_sdk.connect(max_concurrency=int(threads) if threads else None, on_error=on_error)
    wants_run: SimpleQueue[bool] = SimpleQueue()
    threading.Thread(target=read, args=(Application(client), wants_run), daemon=True).start()
    if wants_run.get():
        client.run()
