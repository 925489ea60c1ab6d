import socket
import time

import pytest
from support import Broker, Own, Start, frozen, partition_of, wait


@pytest.mark.parametrize("command", ["put", "produce"])
def test_keys_select_the_documented_partitions(broker, start, command):
    # A power of two would test only the low bits of the hash.
    broker.create_queue("q", 13)
    assert [partition_of(key, 1000) for key in ("a", "foobar", "customer-42")] == [996, 968, 86]
    keys = ["a", "foobar", "customer-42", "größe", "订单", *(f"key-{n}" for n in range(20))]
    adapter = start(broker.url, command, "q").finish(f"t {key} {key}" for key in keys)
    expected = {key: partition_of(key, 13) for key in keys}
    assert {value: int(partition) for value, partition, _ in adapter.said("ok")} == expected
    assert {row["headers"]["hq-key"]: row["partition"] for row in broker.rows("scan", "q")} == expected


def test_put_options(broker, start):
    broker.create_queue("q")
    lines = ["t - once idempotency=i"] * 2 + ["t - other idempotency=i", "t k headers header=a=1 header=b=2", "t - later delay=300"]
    first, repeat, conflict, headers, delayed = start(broker.url, "put", "q").finish(lines).lines
    assert first[:3] == ["ok", "once", "0"]
    assert repeat == ["duplicate", *first[1:]]
    assert conflict == ["error", "other", "INVALID"]
    assert delayed == ["ok", "later", "0", "-"]
    wait("the delayed message", lambda: len(broker.rows("scan", "q")) >= 3)
    stored = broker.rows("scan", "q")
    assert [row["value"] for row in stored] == ["once", "headers", "later"]
    assert [row["id"] for row in stored[:2]] == [first[3], headers[3]]
    assert stored[1]["headers"] == {"a": "1", "b": "2", "hq-key": "k"}


@pytest.mark.parametrize("command", ["put", "produce"])
def test_a_refusal_has_its_code_and_later_messages_are_stored(broker, start, command):
    broker.create_queue("q")
    adapter = start(broker.url, command, "q")
    adapter.send(["t k before"])
    adapter.wait_for("ok", "before")
    broker.run("disable", "q")
    adapter.send(["t k refused"])
    adapter.wait_for("error", "refused")
    broker.run("enable", "q")
    adapter.finish(["t k after"])
    assert adapter.said("error") == [["refused", "WRONG_STATE"]]
    assert [row["value"] for row in broker.rows("scan", "q")] == ["before", "after"]


def test_an_unreachable_broker_is_skipped_and_scan_returns_everything(broker, start):
    broker.create_queue("q", 3)
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        url = f"hqueue://127.0.0.1:{unused.getsockname()[1]},{broker.address}"
        start(url, "produce", "q").finish(f"t{n % 2} {f'k{n}' if n % 5 else '-'} {n}" for n in range(3000))
        scanned = start(url, "scan", "q").finish().said("message")
    stored = [
        [row["value"], str(row["partition"]), row["id"], row["topic"], row.get("headers", {}).get("hq-key", "-")]
        for row in broker.rows("scan", "q")
    ]
    assert len(stored) == 3000
    assert sorted(scanned, key=lambda words: words[1]) == stored


def test_an_oversize_message_fails_alone(own: Own, start: Start) -> None:
    broker = own(Broker("standalone", "--max-message-bytes", "1024"))
    broker.create_queue("q")
    producer = start(broker.url, "produce", "q")
    producer.send(["t - first"])
    producer.wait_for("ok", "first")
    small, large = [str(n) for n in range(60)], "x" * 2000
    with frozen(broker):
        producer.send(f"t - {value}" for value in [*small[:40], large, *small[40:]])
        # The messages form a batch while the broker does not answer.
        time.sleep(0.3)
    assert producer.finish().said("error") == [[large, "TOO_LARGE"]]
    assert broker.values() == ["first", *small]


def test_an_idle_producer_follows_the_partition_count_up_and_down(broker: Broker, start: Start) -> None:
    def check_keys(partitions: int) -> None:
        # A producer may use a partition count for one second.
        time.sleep(1.5)
        keys = [f"{partitions}-{n}" for n in range(20)]
        producer.send(f"t {key} {key}" for key in keys)
        wait("the results", lambda: {*keys} <= {*producer.values("ok"), *producer.values("error")})
        placed = {value: int(partition) for value, partition, _ in producer.said("ok") if value in keys}
        assert placed == {key: partition_of(key, partitions) for key in keys}

    broker.create_queue("q", 5)
    producer = start(broker.url, "produce", "q")
    check_keys(5)
    broker.run("alter", "q", "--partitions", "13", "--yes")
    check_keys(13)
    broker.drop_queue()
    broker.create_queue("q", 3)
    check_keys(3)


def test_a_producer_without_keys_recovers_when_its_queue_has_fewer_partitions(broker: Broker, start: Start) -> None:
    def last_ten_are_stored() -> bool:
        count = len(producer.lines)
        producer.send([f"t - {count}"])
        wait("the result", lambda: len(producer.lines) > count)
        return [line[0] for line in producer.lines[-10:]] == ["ok"] * 10

    broker.create_queue("q", 16)
    producer = start(broker.url, "produce", "q")
    producer.send(["t - old"])
    producer.wait_for("ok", "old")
    broker.drop_queue()
    broker.create_queue("q")
    wait("ten stored messages in a row", last_ten_are_stored)
    assert ["old", *broker.values()] == producer.values("ok")


def test_a_batch_above_the_size_limit_of_its_queue_is_split(broker: Broker, start: Start) -> None:
    broker.run("create", "q", "--partitions", "1", "--max-bytes", "100KB", "--when-full", "drop_oldest")
    producer = start(broker.url, "produce", "q")
    producer.send(["t - first"])
    producer.wait_for("ok", "first")
    values = [f"{n:x<1000}" for n in range(300)]
    with frozen(broker):
        producer.send(f"t - {value}" for value in values)
    assert len(producer.finish().said("ok")) == 1 + len(values)
    stored = broker.values()
    assert stored == ["first", *values][-len(stored) :]
