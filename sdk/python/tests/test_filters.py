import pytest
from helpers import values, wait

import hqueue_sdk

FILTER = {"topics": "refund", "topic_prefixes": "order.", "match": {"region": "eu"}}


def test_scans_pulls_and_subscribers_select_the_same_messages(queue):
    for topic, region, value in [("order.paid", "us", "a"), ("order.paid", "eu", "b"), ("orders", "eu", "c"), ("refund", "eu", "d")]:
        queue.put(topic, value, headers={"region": region}, partition=0)
    assert values(queue.scan(**FILTER)) == ["b", "d"]
    for named in (FILTER, {}):
        with queue.pull("pulled", start="earliest", idle_timeout=0.1, **named) as puller:
            assert values(puller) == ["b", "d"]
    assert queue.lag("pulled").messages == 2
    received = []
    with queue.subscribe("attached", received.append, start="earliest", **FILTER):
        wait(lambda: len(received) >= 2)
    assert values(received) == ["b", "d"]


def test_a_consumer_cannot_change_the_filter_of_its_subscriber(queue):
    queue.subscribe("s", print, **FILTER).close()
    with pytest.raises(hqueue_sdk.BrokerError) as raised:
        queue.subscribe("s", print, match={"region": "us"})
    assert raised.value.code is hqueue_sdk.ErrorCode.WRONG_STATE


def test_match_is_a_mapping(queue):
    with pytest.raises(TypeError):
        queue.scan(match="region=eu")
