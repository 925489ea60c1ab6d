"""Picks the lines of a failed step that the summary repeats, because often only the end of a CI log is kept."""

import re
from collections import deque

# The first line of a failure in libtest.py, Node, Go, pytest, unittest, Maven, rustc and tsc.
FAILURE = re.compile(r"test \S+ \S+ (failed$|has not ended|was running)|✖ |--- FAIL|panic: |FAILED |FAIL: |\[?ERROR\b|error[:\[]|\S+: error")
# Node's spec reporter gives the reasons only after this line, where it names the tests again.
RECAP = "✖ failing tests:"
# These limits keep an excerpt within 3 KB, so that those of several steps fit beside the table.
MAX_FAILURES = 3
LINES_PER_FAILURE = 4
LAST_LINES = 5
MAX_WIDTH = 180


class Excerpt:
    """Holds the start of the first few failures, and the end of the output, since a line may only look like a failure."""

    def __init__(self) -> None:
        self._failures: list[list[str]] = []
        self._last: deque[str] = deque(maxlen=LAST_LINES)

    def read(self, line: str) -> None:
        text = line.strip()[:MAX_WIDTH]
        if not text:
            return
        self._last.append(text)
        if text == RECAP:
            self._failures.clear()
        elif FAILURE.match(text) and len(self._failures) < MAX_FAILURES:
            self._failures.append([text])
        elif self._failures and len(self._failures[-1]) < LINES_PER_FAILURE:
            self._failures[-1].append(text)

    def lines(self) -> list[str]:
        failures = [line for failure in self._failures for line in failure]
        # A child that has outlived the step may still be adding lines.
        last = self._last.copy()
        return failures + [line for line in last if line not in failures]
