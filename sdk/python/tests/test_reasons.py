"""The text of a failure has the error's inner errors."""

import builtins
import itertools
import re
from concurrent.futures.process import _RemoteTraceback

import pytest
from helpers import add_subscriber, wait

from hqueue_sdk import FailedAt, Reject, _reason


def chain(*errors):
    for outer, inner in itertools.pairwise(errors):
        outer.__cause__ = inner
    return errors[0]


def error_of(queue, job_id):
    wait(lambda: queue.job_status(job_id, "s").error)
    return queue.job_status(job_id, "s").error


class Unprintable(Exception):
    def __str__(self):
        raise RuntimeError

    @property
    def exceptions(self):
        raise RuntimeError


@pytest.mark.parametrize(
    ("errors", "reason"),
    [
        ([RuntimeError("cannot save"), OSError("refused")], "RuntimeError: cannot save; caused by: OSError: refused"),
        ([RuntimeError("a: refused"), OSError("refused"), TimeoutError()], "RuntimeError: a: refused; caused by: TimeoutError"),
        ([RuntimeError(), Unprintable(), OSError("refused")], "RuntimeError; caused by: Unprintable; caused by: OSError: refused"),
        ([KeyError(1), _RemoteTraceback("Traceback")], "KeyError: 1"),
    ],
)
def test_causes_follow_unless_they_are_quoted(errors, reason):
    assert _reason.of(chain(*errors)) == reason


@pytest.mark.parametrize(("outer", "expected"), [(RuntimeError, "RuntimeError: declined"), (Reject, "rejected: declined")])
def test_the_cause_follows_the_errors_own_text(broker, queue, outer, expected: str) -> None:
    def fail(_message):
        raise outer("declined") from OSError("refused")

    add_subscriber(broker)
    job_id = queue.put("t", "v").job_id
    with queue.subscribe("s", fail):
        assert error_of(queue, job_id) == f"{expected}; caused by: OSError: refused"


def test_a_cycle_and_a_long_chain_end():
    first = OSError("first")
    assert _reason.of(chain(first, OSError("second"), first)) == "OSError: first; caused by: OSError: second"
    assert _reason.of(chain(*(OSError(f"<{number}>") for number in range(5000)))).count("caused by") == 15


def test_the_members_of_a_group_follow():
    group = builtins.ExceptionGroup("no route", [chain(OSError("v6"), TimeoutError()), OSError("v4"), OSError("v4")])
    inner = "caused by: OSError: v6; caused by: TimeoutError; caused by: OSError: v4"
    assert _reason.of(group) == f"ExceptionGroup: no route (3 sub-exceptions); {inner}"


@pytest.mark.parametrize(("outer", "start"), [(RuntimeError, "RuntimeError: query"), (Reject, "rejected: query")])
def test_the_status_has_both_ends_of_a_long_error_and_its_cause(broker, queue, outer, start):
    def fail(_message):
        raise outer(f"query{'€' * 5000}column") from OSError("refused")

    add_subscriber(broker)
    job_id = queue.put("t", "v").job_id
    with queue.subscribe("s", fail):
        error = error_of(queue, job_id)
    assert error.startswith(start + "€")
    assert error.endswith("€column; caused by: OSError: refused")


def test_the_cause_of_a_failed_batch_follows_its_error(broker, queue):
    def fail(_messages):
        raise FailedAt(0, Reject()) from OSError("refused")

    add_subscriber(broker)
    job_id = queue.put("t", "v").job_id
    with queue.subscribe_batch("s", fail):
        assert error_of(queue, job_id) == "rejected: Reject; caused by: OSError: refused"


def test_a_rejection_without_text_stays_empty_unless_it_has_a_cause():
    """The broker hides a cause only if the whole marker precedes it."""
    bare = Reject()
    assert _reason.of_rejection(bare, chain(FailedAt(0, bare), bare)) == ""
    assert _reason.of_rejection(chain(Reject(), OSError("secret"))) == "Reject; caused by: OSError: secret"


def test_a_marker_precedes_every_cause_at_any_length():
    for length in range(200):
        reason = _reason.shortened(_reason.of(chain(OSError("x" * length), OSError("#" * 100))), 128)
        assert "#" not in re.split("; caused by: |…", reason)[0]
