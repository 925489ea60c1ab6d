"""Named puts, schedules, `cancel` and `explain`."""

import asyncio
import contextlib
import pickle
from datetime import UTC, datetime, timedelta

import pytest
from helpers import add_subscriber, rows, values, wait
from relay import Relay

import hqueue_sdk
from hqueue_sdk import BrokerError, ErrorCode, Receipt, aio

EARLIER_FAILED = 3
NO_REASON = 0


def pending(broker):
    return rows(broker, "delayed", "list", "q")


def test_names_replace_keep_and_cancel(broker, client, queue):
    first = queue.put("t", "first", key="a", name="n", delay=3600)
    second = queue.put("t", "second", key="a", name="n", deliver_at=datetime.now(UTC) + timedelta(hours=2))
    kept = queue.put("t", "third", key="a", name="n", delay=1, if_pending="keep")
    assert [(each.replaced, each.duplicate) for each in (first, second, kept)] == [(False, False), (True, False), (False, True)]
    handle = kept.handle
    assert second == Receipt(first.partition, None, handle=handle, replaced=True)
    assert pickle.loads(pickle.dumps(second)).replaced
    assert [queue.cancel(first.handle), queue.cancel(name="n"), queue.cancel(handle)] == [False, False, True]
    for arguments in ({"handle": handle}, {"name": "n"}):
        with pytest.raises(BrokerError) as missing:
            client.queue("missing").cancel(**arguments)
        assert missing.value.code is ErrorCode.NOT_FOUND

    queue.put("t", "later", key="", name="n", delay=3600)
    assert queue.put("t", "now", name="n", delay=0).replaced
    wait(lambda: values(queue.scan()))
    assert [(message.text(), message.headers["hq-name"]) for message in queue.scan()] == [("now", b"n")]


def test_schedules_with_asyncio(broker, queue):
    async def main():
        async with aio.connect(broker.url) as client:
            jobs = client.queue("q")
            await jobs.put("t", "v", key=b"\xff", name="weekly", cron="0 9 * * MON", time_zone="Asia/Tokyo")
            assert [(put["cron"], put["time_zone"]) for put in pending(broker)] == [("0 9 * * MON", "Asia/Tokyo")]
            with pytest.raises(BrokerError, match="Tokio"):
                await jobs.put("t", "v", key=b"\xff", name="weekly", cron="0 9 * * MON", time_zone="Asia/Tokio")
            await jobs.put("t", "v", name="hourly", every=timedelta(hours=1), delay=0)
            wait(lambda: values(queue.scan()))
            [message] = queue.scan()
            assert "hq-due" in message.headers
            assert await jobs.explain(message.partition, message.id) == {}
            assert [await jobs.cancel(name="weekly", key=b"\xff"), await jobs.cancel(name="hourly")] == [True, True]

    asyncio.run(main())
    assert pending(broker) == []


def test_options_that_would_be_dropped_are_refused_before_a_call():
    queue = hqueue_sdk.Client("127.0.0.1:1", timeout=0.01).queue("q")
    for fault, options in [
        ("name is empty", {"name": "", "delay": 1}),
        ("cron is empty", {"name": "n", "cron": "", "delay": 1}),
        ("time_zone is empty", {"name": "n", "cron": "* * * * *", "time_zone": ""}),
        *(("invalid every", {"name": "n", "every": every, "delay": 1}) for every in (0, 1e-4, -1, float("inf"), timedelta())),
        *(("need a name", {option: "replace", "delay": 1}) for option in ("if_pending", "cron", "time_zone", "every")),
        ("invalid if_pending", {"name": "n", "delay": 1, "if_pending": ""}),
        ("needs cron", {"name": "n", "every": 1, "time_zone": "UTC"}),
        ("cannot be combined", {"name": "n", "every": 1, "cron": "* * * * *"}),
        ("excludes", {"name": "n", "delay": 1, "partition": 0}),
        ("excludes", {"name": "n", "delay": 1, "idempotency_key": "i"}),
        ("needs delay", {"name": "n"}),
    ]:
        with pytest.raises(ValueError, match=fault):
            queue.put("t", "v", **options)
    for arguments in ({}, {"name": ""}, {"key": "k"}, {"handle": "h", "name": "n"}, {"handle": "h", "key": "k"}):
        with pytest.raises(ValueError):
            queue.cancel(**arguments)
    with pytest.raises(TypeError):
        queue.explain(0, None)


def test_only_certain_failures_are_retried_and_an_unknown_method_stores_nothing(broker):
    with contextlib.closing(Relay(broker.address)) as relay, hqueue_sdk.connect(relay.address) as client:
        queue = client.queue("q")
        for call in (lambda: queue.put("t", "v", name="n", delay=3600), lambda: queue.cancel(name="n")):
            relay.refusals = [(ErrorCode.BUSY, NO_REASON)]
            with pytest.raises(BrokerError) as uncertain:
                call()
            assert uncertain.value.maybe_stored
            relay.hidden = {"publishNamed", "cancelNamed"}
            with pytest.raises(hqueue_sdk.UnsupportedError, match="Upgrade"):
                call()
            relay.hidden = set()
            relay.refusals = [(ErrorCode.BUSY, EARLIER_FAILED)]
            assert call()
    assert pending(broker) == []


def test_explain_follows_a_message(broker, queue):
    def listener(message):
        if message.key is None:
            raise hqueue_sdk.Reject("no customer")

    def standing(receipt):
        return queue.explain(receipt.partition, receipt.id)["s"]

    add_subscriber(broker)
    bad = queue.put("t", "v")
    good = queue.put("t", "v", key="a")
    assert standing(bad).state == "waiting"
    with queue.subscribe("s", listener):
        wait(lambda: (standing(bad).state, standing(good).state) == ("dead_lettered", "delivered"))
    letter = standing(bad)
    assert "no customer" in letter.last_error
    assert (letter.attempts, letter.reason) == (1, None)
    assert isinstance(letter.letter_id, hqueue_sdk.MessageId)
    assert abs(datetime.now(UTC) - standing(good).time) < timedelta(minutes=5)
