"""Drives an adapter's `tasks` command for the queue `q`, and reads what has become of its jobs."""

import json
import tempfile
from collections.abc import Callable, Iterable
from typing import Any

from support import Adapter, Broker, wait

HOUR = 3_600_000
QUICK = ("retry-min=20ms", "retry-max=50ms")


class Service(Adapter):
    def __init__(self, language: str, tasks: tuple[str, ...], environment: dict[str, object]) -> None:
        super().__init__(language, ("tasks", "q", *tasks), environment)
        self._answered = 0

    def outcome(self) -> list[str]:
        """Waits for the next call's `return` and its results, or its `raise` and its code."""

        def outcomes() -> list[list[str]]:
            has_ended = not self.reader.is_alive()
            found = [line for line in list(self.lines) if line[0] in ("return", "raise")][self._answered :]
            assert found or not has_ended, f"the adapter ended during a call: {self.lines[-5:]}"
            return found

        first, *_ = wait("the end of a call", outcomes)
        self._answered += 1
        return first

    def attempt(self, call: str) -> list[str]:
        self.send([call])
        return self.outcome()

    def call(self, call: str) -> list[str]:
        """Makes a call that must succeed, and returns its results."""
        event, *words = self.attempt(call)
        assert event == "return", f"{call} failed with {words}"
        return words

    def enqueue(self, *jobs: str) -> None:
        for job in jobs:
            self.call(f"enqueue {job}")

    def _attempt_with_file(self, call: str, jobs: Iterable[str]) -> list[str]:
        with tempfile.NamedTemporaryFile("w", encoding="utf-8") as file:
            file.writelines(f"{job}\n" for job in jobs)
            file.flush()
            return self.attempt(f"{call} {file.name}")

    def many(self, jobs: Iterable[str]) -> list[str]:
        return self._attempt_with_file("many", jobs)

    def together(self, jobs: Iterable[str], call: str = "together") -> list[list[str]]:
        """Returns the index and the error of each enqueue that has failed."""
        earlier = len(self.said("failed"))
        assert self._attempt_with_file(call, jobs) == ["return"]
        return self.said("failed")[earlier:]

    def work(self, *options: str, concurrency: int = 4) -> "Service":
        self.call(" ".join(["work", str(concurrency), *options]))
        return self

    def attempts(self, name: str) -> list[int]:
        """The attempt of each run of the job whose script has this name."""
        return [int(words[4]) for words in self.said("begin") if words[0].split("/")[0] == name]


Serve = Callable[..., Service]


def wait_for_worker(broker: Broker) -> None:
    wait("the worker", lambda: [len(each["endpoints"]) for each in broker.rows("status", "q")[0]["subscriptions"]] == [1])


def dead_letters(broker: Broker) -> list[dict[str, Any]]:
    """Waits until every job has finished or become a dead letter."""
    broker.wait_until_consumed("tasks")
    return broker.rows("dlq", "list", "q", "tasks")


def pending(broker: Broker) -> dict[str, dict[str, Any]]:
    """The delayed jobs and schedules, by name."""
    return {row.get("name", ""): row for row in broker.rows("delayed", "list", "q")}


def scripts(broker: Broker) -> list[str]:
    """The scripts of the stored jobs, in the order of each partition."""
    return [json.loads(value)["script"] for value in broker.values()]


def count_delayed(broker: Broker) -> int:
    return len(broker.rows("delayed", "list", "q", "--limit", "1000"))
