"""A pytest plugin that fails a test which hangs. Its fixtures are still closed, so it leaves no process behind."""

import contextlib
import signal
import time
from collections.abc import Generator, Iterator

import pytest

# A test that hangs often hangs again while it cleans up, so the alarm repeats.
REPEAT_SECONDS = 10
DEADLINE = pytest.StashKey[float]()


def pytest_addoption(parser: pytest.Parser) -> None:
    # This is more than two of the 60 s waits in the tests, whose own errors say more, and leaves time to clean up within three minutes.
    parser.addoption("--deadline", type=float, default=130, metavar="SECONDS", help="how long each test may take")


@contextlib.contextmanager
def alarm(item: pytest.Item) -> Iterator[None]:
    seconds = item.config.getoption("deadline")
    left = item.stash.setdefault(DEADLINE, time.monotonic() + seconds) - time.monotonic()
    previous = signal.signal(signal.SIGALRM, lambda *_: pytest.fail(f"{item.nodeid} did not finish within {seconds:g} s"))
    signal.setitimer(signal.ITIMER_REAL, max(left, REPEAT_SECONDS), REPEAT_SECONDS)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    with alarm(item):
        return (yield)


pytest_runtest_setup = pytest_runtest_call
pytest_runtest_teardown = pytest_runtest_call
