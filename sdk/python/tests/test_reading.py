import itertools
import threading
from datetime import UTC, datetime, timedelta

import pytest
from helpers import add_subscriber, fill, freeze, subscription, values, wait

import hqueue_sdk
from hqueue_sdk import ErrorCode
from hqueue_sdk.testing import Broker


def test_scan_ranges(queue):
    ids = [queue.put(topic, value, partition=partition).id for topic, value, partition in zip("ttut", "abcd", (0, 0, 0, 1), strict=True)]
    soon = datetime.now(UTC) + timedelta(minutes=1)
    for arguments, expected in [
        ({"start": "-1h30m", "stop": soon}, "abcd"),
        ({"start": "2001-01-01T00:00:00Z", "topics": ["u"]}, "c"),
        ({"start": str(ids[1]), "stop": ids[2], "partitions": [0]}, "b"),
        ({"partitions": {1: "earliest", 0: ids[0].successor()}}, "dbc"),
        ({"start": "latest"}, ""),
        ({"start": soon}, ""),
    ]:
        assert values(queue.scan(**arguments)) == list(expected), arguments


@pytest.mark.parametrize("position", ["yesterday", "10m", "1700000000", "20261224", "2026-12-24", 5, datetime.fromisoformat("2026-12-24")])
def test_an_ambiguous_position_is_refused(queue, position):
    with pytest.raises(ValueError):
        queue.scan(start=position)


def test_scanning_what_does_not_exist(client):
    for scanner in (client.queue("missing").scan(), client.queue("missing").scan(partitions=[0])):
        with pytest.raises(hqueue_sdk.BrokerError) as raised:
            next(scanner)
        assert raised.value.code is ErrorCode.NOT_FOUND


def test_a_scan_continues_after_a_restart(broker, queue):
    expected = fill(queue, 2500)
    scanner = queue.scan()
    first = values(itertools.islice(scanner, 10))
    broker.kill()
    broker.start()
    assert first + values(scanner) == expected


def test_damage_is_reported_after_the_readable_messages(broker, queue):
    for value in ("first", "x" * 100, "last"):
        queue.put("t", value, partition=0)
    broker.process.terminate()
    broker.process.wait()
    [segment] = [path for path in (broker.directory / "data").rglob("*") if path.is_file() and b"x" * 100 in path.read_bytes()]
    with segment.open("r+b") as file:
        file.seek(segment.read_bytes().index(b"x" * 100))
        file.write(b"y")
    broker.start()
    scanner = queue.scan()
    assert values(itertools.islice(scanner, 2)) == ["first", "last"]
    with pytest.raises(hqueue_sdk.DamagedError):
        next(scanner)
    for reader in (queue.scan(skip_damaged=True), queue.pull("s", start="earliest", idle_timeout=0)):
        assert (values(reader), reader.damaged) == (["first", "last"], 1)


def test_a_pull_commits_exactly_what_it_has_returned(broker, queue):
    expected = fill(queue, 2500)
    with queue.pull("s", start="earliest") as messages:
        assert values(itertools.islice(messages, 1200)) == expected[:1200]
        assert messages.commit()
        assert values(itertools.islice(messages, 5)) == expected[1200:1205]
    with queue.pull("s", idle_timeout=0) as messages:
        assert values(messages) == expected[1200:]
        assert messages.commit()
    assert subscription(broker)["lag_messages"] == 0


@pytest.mark.parametrize("partitions", [2, 40])
def test_a_pull_waits_on_every_partition_and_outlasts_a_restart(broker, client, partitions):
    broker.create_queue("wide", partitions)
    queue = client.queue("wide")
    with queue.pull("s", topics=["t"], idle_timeout=60) as messages:
        for partition in (partitions - 1, 0):
            queue.put("filtered", "v", partition=partition)
            put = threading.Timer(0.2, queue.put, ("t", "v"), {"partition": partition, "idempotency_key": "i"})
            put.start()
            assert next(messages).partition == partition
            put.join()
            broker.kill()
            broker.start()


def test_a_pull_of_many_partitions_does_not_end_before_a_stored_message(broker, client):
    broker.create_queue("wide", 70)
    queue = client.queue("wide")
    with queue.pull("s", idle_timeout=0) as messages:
        assert values(messages) == []
        for partition in (0, 35, 69):
            queue.put("t", "v", partition=partition)
            assert values(messages) == ["v"]


def test_a_pull_reads_added_partitions_unless_it_names_its_own(broker, queue):
    with queue.pull("all", idle_timeout=60) as everything, queue.pull("some", partitions=[0], idle_timeout=1.5) as some:
        broker.run("alter", "q", "--partitions", "3", "--yes")
        queue.put("t", "added", partition=2)
        assert next(everything).text() == "added"
        assert everything.commit()
        assert values(some) == []


def test_a_pull_looks_for_added_partitions_before_it_ends(broker, queue, monkeypatch):
    monkeypatch.setattr("hqueue_sdk._puller._RECOUNT_TIMEOUT_SECONDS", 60)
    with queue.pull("s", idle_timeout=0) as messages:
        broker.run("alter", "q", "--partitions", "3", "--yes")
        queue.put("t", "added", partition=2)
        assert values(messages) == ["added"]


def test_a_pull_can_add_topics_to_those_of_its_subscriber_but_not_leave_any_out(queue):
    for topic in "ab":
        queue.put(topic, topic)
    for topics, expected in [(["a"], ["a"]), (["a", "b"], ["a", "b"]), ((), ["a"])]:
        assert sorted(values(queue.pull("s", topics=topics, start="earliest", idle_timeout=0))) == expected
    with pytest.raises(hqueue_sdk.BrokerError, match="set_subscriber") as raised:
        values(queue.pull("s", topics=["b"], idle_timeout=0))
    assert raised.value.code is ErrorCode.WRONG_STATE


def test_a_pull_leaves_a_frozen_broker(broker, queue):
    with Broker() as frozen:
        frozen.create_queue("q", 2)
        add_subscriber(broker)
        with hqueue_sdk.connect(f"{frozen.address},{broker.address}", timeout=600) as client:
            messages = client.queue("q").pull("s", start="earliest", idle_timeout=0)
            assert values(messages) == []
            queue.put("t", "v")
            freeze(frozen)
            found = []
            wait(lambda: found.extend(values(messages)) or found)
            assert found == ["v"]


def test_a_commit_does_not_undo_a_seek(broker, queue):
    expected = fill(queue, 6)
    with queue.pull("s", start="earliest", idle_timeout=0) as messages:
        next(messages)
        assert messages.commit()
        next(messages)
        broker.run("seek", "q", "s", "earliest")
        assert not messages.commit()
        assert values(messages) == expected


def recreate(broker: Broker) -> None:
    broker.run("disable", "q")
    broker.run("drop", "q", "--yes")
    broker.create_queue("q", 1)


def test_a_pull_reads_a_recreated_queue_from_its_first_message(broker: Broker, queue: hqueue_sdk.Queue) -> None:
    with queue.pull("s", idle_timeout=60) as messages:
        queue.put("t", "old", partition=1)
        assert next(messages).text() == "old"
        recreate(broker)
        queue.put("t", "new")
        assert next(messages).text() == "new"
        assert messages.commit()
    assert queue.lag("s").messages == 0


def test_replies_beyond_the_budget_of_a_pull_are_fetched_again(queue: hqueue_sdk.Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("hqueue_sdk._puller._BUDGET_BYTES", 4 << 20)
    with queue.pull("s", idle_timeout=0) as messages:
        assert values(messages) == []
        for partition in range(2):
            queue.put("t", bytes(3 << 20), partition=partition)
        found: list[int] = []
        wait(lambda: found.extend(message.partition for message in messages) or len(found) >= 2)
        assert sorted(found) == [0, 1]
