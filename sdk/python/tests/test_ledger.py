"""Conflicts are still found when a partition has so many pushes that they are indexed."""

from types import SimpleNamespace

from hqueue_sdk._decode import Pushed
from hqueue_sdk._message import KEY_HEADER
from hqueue_sdk._push import Ledger, Push


def push(number: int, key: int, ordering: str = "key") -> Push:
    pushed = Pushed()
    pushed.ordering = ordering
    pushed.messages = [SimpleNamespace(id=number, headers={KEY_HEADER: b"%d" % key})]
    return Push(pushed, is_batch=False)


def test_a_push_conflicts_only_with_its_key_or_another_ordering() -> None:
    ledger = Ledger()
    running = [push(number, number) for number in range(100)]
    assert all(ledger.admit(each, is_replaceable=False) for each in running)
    assert not any(ledger.admit(each, is_replaceable=False) for each in (push(100, 0), push(101, 99), push(102, 102, "none")))
    ledger.finish(running[99])
    assert ledger.admit(push(103, 99), is_replaceable=False)
