"""Drives an adapter's `calls` command."""

import re
from collections import Counter
from collections.abc import Callable

from support import Adapter, wait


class Application(Adapter):
    def __init__(self, language: str, arguments: tuple[object, ...], environment: dict[str, object]) -> None:
        super().__init__(language, ("calls", *arguments), environment)
        self._calls: Counter[str] = Counter()

    def attempt(self, call: str, caller: str = "main") -> list[str]:
        """Makes a call, and returns `return` and its results, or `raise` and its code."""
        earlier = self._calls[caller]
        self._calls[caller] += 1
        self.send([f"{caller} {call}"])

        def outcomes() -> list[list[str]]:
            has_ended = not self.reader.is_alive()
            found = [line for line in list(self.lines) if line[:2] in (["return", caller], ["raise", caller])][earlier:]
            assert found or not has_ended, f"the adapter ended during {call:.50}"
            return found

        [[event, _, *words]] = wait(call[:50], outcomes)
        return [event, *words]

    def call(self, call: str, caller: str = "main") -> list[str]:
        """Makes a call that must succeed, and returns its results."""
        event, *words = self.attempt(call, caller)
        assert event == "return", f"{call:.50} failed with {words}"
        return words

    def wait_for_state(self, *expected: str) -> None:
        """Waits until the subscriber `s` has this state and, if one is given, this last error."""
        wait(f"the state {expected}", lambda: tuple(self.call("state s")[: len(expected)]) == expected)

    def logged_drops(self) -> list[int]:
        """The count in each log line about dropped messages."""
        return [int(match[1]) for line in list(self.log) if (match := re.search(r"dropped (\d+)", line))]


Launch = Callable[..., Application]
