"""The limits and the ageing of a worker's remembered results. The conformance suite checks when they are sent."""

import struct
import time

import pytest
from helpers import wait

from hqueue_sdk import FailedAt, Message, MessageId, _decode, _finished
from hqueue_sdk._finished import Recent, Unconfirmed
from hqueue_sdk._policy import Policy
from hqueue_sdk._push import Ledger, Push
from hqueue_sdk._runtime import call_soon

EPOCH = 7


def message(timestamp, sequence=0, key=None):
    created = Message("t", "", key=key)
    created._id = MessageId(timestamp, sequence)
    return created


def success(now, count=1, partition=0):
    return _finished.consumed(now, partition, EPOCH, [message(1, sequence) for sequence in range(count)])


def failure(now):
    return _finished.failed(now, 0, EPOCH, message(1), 1, "é" * 1000)


def scattered(now):
    """Returns more runs than fit in a frame."""
    return [_finished.consumed(now, 0, EPOCH, [message(timestamp)]) for timestamp in range(1, 70_001)]


def times(results):
    return [each[0] for each in results]


def push_of(keys, is_batch=False):
    pushed = _decode.Pushed()
    pushed.epoch = EPOCH
    pushed.ordering = "key"
    pushed.messages = [message(1, sequence, key) for sequence, key in enumerate(keys)]
    return Push(pushed, is_batch)


def test_a_run_covers_only_adjacent_ids():
    ids = [(5, 0), (5, 1), (5, 3), (6, 4), (5, 2), *((7, sequence) for sequence in range(32768))]
    runs = _finished._runs([message(*each) for each in ids])
    assert list(struct.iter_unpack(">qhH", runs)) == [(5, 0, 2), (5, 3, 1), (6, 4, 1), (5, 2, 1), (7, 0, 32768)]


def test_a_stream_keeps_its_results_for_15_seconds():
    recent = Recent()
    for now in (0, 10, 20):
        recent.add(success(now))
    assert times(recent._results) == [10, 20]
    assert times(recent.current(26)) == [20]


def test_a_full_list_drops_its_oldest_results():
    recent = Recent()
    recent.add(success(0, count=25))
    for _ in range(3999):
        recent.add(failure(1))
    assert times(recent.current(2))[0] == 0
    recent.add(success(2))
    assert times(recent.current(2)) == [1] * 3999 + [2]


def test_lost_streams_share_one_limit():
    unconfirmed = Unconfirmed()
    unconfirmed.merge([success(now, count=30_000) for now in (2, 4)], 5)
    unconfirmed.merge([success(now, count=30_000, partition=1) for now in (1, 3)], 5)
    assert times(unconfirmed.current(5)) == [2, 3, 4]


def test_unconfirmed_results_last_10_minutes_or_until_15_seconds_after_a_push():
    unconfirmed = Unconfirmed()
    unconfirmed.merge([success(0), success(1, partition=1)], 1)
    recent = Recent()
    unconfirmed.confirm(0, recent, 500)
    assert (recent.current(514), recent.current(516)) == ([success(500)], [])
    assert (times(unconfirmed.current(600)), unconfirmed.has_any(600)) == ([1], True)
    assert (unconfirmed.current(602), unconfirmed.has_any(602)) == ([], False)


def test_unconfirmed_results_age_only_while_a_stream_is_open() -> None:
    unconfirmed = Unconfirmed()
    unconfirmed.merge([success(0)], 0)
    unconfirmed.set_paused(True, 100)
    unconfirmed.add(success(1000, count=2, partition=1))
    assert unconfirmed.has_any(5000)
    assert unconfirmed.unreported(5000) == ["1-1-0", "1-1-1"]
    unconfirmed.set_paused(False, 5000)
    assert [times(unconfirmed.current(now)) for now in (5499, 5599, 5601)] == [[0, 1000], [1000], []]


def test_a_report_has_the_newest_results_that_fit():
    failed, consumed = _finished.encode([*scattered(0), failure(1)])
    assert 0 <= (768 << 10) - len(failed) - len(consumed) < 12
    assert struct.pack(">qhH", 70_000, 0, 1) in consumed
    assert struct.pack(">qhH", 1, 0, 1) not in consumed


@pytest.mark.parametrize("task_count", [1, 2000])
def test_a_full_report_fits_in_an_attach_on_a_shared_connection(queue, task_count):
    def lose_the_stream():
        subscriber._registration.tasks = {f"{number:0200}": Policy() for number in range(task_count)}
        for stream in subscriber._streams.open:
            for each in results:
                stream.recent.add(each)
            stream.connection.close()

    queue.subscribe("other", print)
    subscriber = queue.subscribe("s", print)
    results = scattered(time.monotonic())
    call_soon(lose_the_stream)
    wait(lambda: subscriber._streams.attach_count > 1)


@pytest.mark.parametrize("is_shared", [False, True])
def test_the_most_names_fit_in_an_attach_with_a_full_report(queue, is_shared: bool) -> None:
    def name_jobs_and_lose_the_stream() -> None:
        dispatcher = subscriber._dispatcher
        for stream in subscriber._streams.open:
            stream.connection.close()
        dispatcher.orphans.streams.clear()
        dispatcher.handover.unconfirmed.merge(results, time.monotonic())
        for push in pushes:
            dispatcher.orphans.add(push)
            dispatcher.orphans.finish(push)

    if is_shared:
        queue.subscribe("other", print)
    subscriber = queue.subscribe("s", print)
    results = scattered(time.monotonic())
    pushes = [push_of("a") for _ in range(12_000)]
    call_soon(name_jobs_and_lose_the_stream)
    wait(lambda: subscriber._streams.attach_count > 1)


@pytest.mark.parametrize(("error", "count"), [(RuntimeError(), 0), (FailedAt(0, RuntimeError()), 1)])
def test_the_failure_of_a_batch_is_remembered_only_with_its_index(error, count):
    push = push_of("ab", is_batch=True)
    push._fail(error)
    recent = Recent()
    push.remember_result(recent, 0)
    assert len(recent.current(0)) == count


def test_only_the_leading_successes_of_a_push_are_reported_as_succeeded():
    push = push_of("abc")
    for each, has_succeeded in zip(push.messages, [True, False, True], strict=True):
        push.job._note_consumed(each.id, has_succeeded)
    push.consumed = 3
    recent = Recent()
    push.remember_result(recent, 0)
    expected = [_finished.succeeded(0, 0, EPOCH, push.messages[:1]), _finished.consumed(0, 0, EPOCH, push.messages[1:])]
    assert recent.current(0) == expected
    assert set(_finished.encode(expected)) == {_finished.encode([each])[0] for each in expected}


def test_a_partial_result_frees_its_keys():
    ledger = Ledger()
    running = push_of("ab")
    assert ledger.admit(running, is_replaceable=False)
    assert not ledger.admit(push_of("a"), is_replaceable=False)
    running.consumed = 1
    assert running.progress(Recent())
    assert ledger.admit(push_of("a"), is_replaceable=False)
    assert not ledger.admit(push_of("b"), is_replaceable=False)
