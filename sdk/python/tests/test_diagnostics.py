"""Stack traces, `explain` by handle, and the warning about options in code, with both APIs."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from helpers import add_subscriber, rows, values, wait

from hqueue_sdk import BrokerError, ErrorCode, Reject, State, _trace, aio


def test_failures_and_rejections_carry_their_stack_traces(broker, queue):
    def fails_then_rejects(message):
        raise RuntimeError("ü" * 5000 + " the end") if message.attempt == 1 else Reject("no")

    async def main():
        async with aio.connect(broker.url) as client, client.queue("q").subscribe("a", fails_then_rejects, start="earliest"):
            await asyncio.to_thread(wait, lambda: traces("a"))

    def traces(subscriber):
        return [each["trace"] for each in rows(broker, "attempts", "q", subscriber, "--trace") if each.get("trace")]

    add_subscriber(broker)
    queue.put("t", "v")
    with queue.subscribe("s", fails_then_rejects):
        wait(lambda: len(traces("s")) == 2)
    asyncio.run(main())
    assert {each.rstrip()[-7:] for each in traces("s")} == {"the end", "ect: no"}
    assert all(each.startswith("Traceback") and "in fails_then_rejects" in each for each in traces("s") + traces("a"))


@pytest.mark.parametrize("padding", ["", "a", "ab"])
def test_a_long_trace_is_cut_between_characters(padding):
    trace = _trace.of(RuntimeError(f"\ud800{padding}{'€' * 5000}{padding}"))
    assert 4080 < len(trace.encode()) <= 4096
    assert trace.startswith("RuntimeError: \\ud800")
    assert trace.endswith(f"€{padding}\n")


def test_explain_takes_a_handle_or_a_receipt(broker, queue):
    async def explain(subject):
        async with aio.connect(broker.url) as client:
            return await client.queue("q").explain(subject)

    add_subscriber(broker)
    due = datetime.now(UTC).replace(microsecond=0) + timedelta(hours=1)
    receipt = queue.put("t", "later", deliver_at=due)
    pending = queue.explain(receipt)
    assert (pending, pending.state, pending.id, pending.deliver_at) == ({}, "delayed", None, due)
    queue.cancel(receipt.handle)
    assert asyncio.run(explain(receipt.handle)).state == "cancelled"

    receipt = queue.put("t", "soon", delay=0.01)
    wait(lambda: values(queue.scan()) and queue.explain(receipt).state == "stored")
    [message] = queue.scan()
    released = queue.explain(receipt)
    assert (released.partition, released.id, released["s"].state) == (message.partition, message.id, "waiting")


def test_options_in_code_are_validated_and_a_difference_is_logged_once(broker, queue, caplog):
    add_subscriber(broker, "--max-attempts", "5")
    with pytest.raises(BrokerError) as raised:
        queue.subscribe_batch("s", print, options={"max-atempts": 3})
    assert raised.value.code is ErrorCode.INVALID
    with queue.subscribe("s", print, options={"max-attempts": 3}) as subscriber:
        broker.kill()
        wait(lambda: subscriber.state is State.CONNECTING)
        broker.start()
        wait(lambda: subscriber.state is State.ACTIVE)
    assert sum("max-attempts" in each for each in caplog.messages) == 1
