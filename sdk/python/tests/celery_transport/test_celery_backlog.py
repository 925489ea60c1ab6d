"""The size of a queue is never taken from a lag that leaves out partitions."""

import pytest

import hqueue_sdk
from hqueue_sdk import _decode
from hqueue_sdk._runtime import block_on
from hqueue_sdk.celery import _backlog


def status_with(messages, is_exact=False, is_partial=False):
    subscription = _decode.Subscription()
    subscription.name = "celery"
    subscription.lag_messages = messages
    subscription.lag_exact = is_exact
    subscription.lag_partial = is_partial
    status = _decode.QueueStatus()
    status.subscriptions = [subscription]
    return status


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        pytest.param(status_with(3, is_partial=True), 7, id="partial"),
        pytest.param(status_with(9), 9, id="upper-bound"),
        pytest.param(status_with(0, is_exact=True), 0, id="empty"),
    ],
)
def test_only_a_partial_lag_is_read_again(hqueue_broker, monkeypatch, first, expected):
    replies = [first, status_with(7, is_exact=True)]

    async def call(*_):
        return replies.pop(0)

    with hqueue_sdk.connect(hqueue_broker.url) as client:
        queue = client.queue("celery")
        monkeypatch.setattr(queue._brokers, "call", call)
        assert block_on(_backlog.count(queue)).due == expected
