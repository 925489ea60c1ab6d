"""What is particular to Python about unique jobs. sdk/conformance has the rules that all SDKs share."""

import asyncio
from uuid import UUID

import pytest

from hqueue_sdk import Client, Message
from hqueue_sdk.tasks import Enqueued, Tasks


def index(**arguments: object) -> None: ...


def stored(tasks: Tasks) -> list[Message]:
    return list(tasks.queue.scan())


def test_the_hash_sorts_the_arguments_but_the_value_keeps_its_order(client: Client) -> None:
    tasks = Tasks("q", client=client, set_headers=lambda headers: headers.update(tenant="acme", traceparent="1"))
    task = tasks.task(index).using(unique=True, key="doc-7")
    task.enqueue(b=[{"y": 1, "x": 2}], a=None)
    asyncio.run(task.aenqueue(a=None, b=({"x": 2, "y": 1},)))
    assert [each.text() for each in stored(tasks)] == ['{"b":[{"y":1,"x":2}],"a":null}', '{"a":null,"b":[{"x":2,"y":1}]}']
    assert {each.headers["hq-unique"] for each in stored(tasks)} == {b"5cc50cca4573bc4654bcd6d95f5b7d5c"}


def test_arguments_of_another_type_are_not_equal(client: Client) -> None:
    tasks = Tasks("q", client=client)
    task = tasks.task(unique=True)(index)
    values = [UUID(int=1), str(UUID(int=1)), 1, 1.0, True]
    asyncio.run(tasks.aenqueue_many(task.job(a=value, b=0) for value in values * 2))
    assert len({each.key for each in stored(tasks)}) == len(values)


def test_a_job_inherits_neither_uniqueness_nor_an_invented_key(client: Client) -> None:
    tasks = Tasks("q", client=client)
    task = tasks.task(index)
    task.using(headers={"hq-unique": "copied"}).enqueue(n=1)
    task.using(key="hq-any-copied", headers={"hq-unique": "copied"}, unique=True).enqueue(n=2)
    ordinary, unique = sorted(stored(tasks), key=Message.text)
    assert "hq-unique" not in ordinary.headers
    assert unique.key == f"hq-unique-{unique.headers['hq-unique'].decode()}"


def test_a_recording_shows_every_enqueue_as_it_was_given() -> None:
    tasks = Tasks("q")
    task = tasks.task(unique=True)(index)
    with tasks.recording() as enqueued:
        receipts = [task.enqueue(), task.enqueue(), task.using(key="k", headers={"h": "v"}).enqueue(), task.using(unique=False).enqueue()]
    plain = Enqueued(task="index", arguments={}, unique=True)
    keyed = Enqueued(task="index", arguments={}, key="k", headers={"h": "v"}, unique=True)
    assert enqueued == [plain, plain, keyed, Enqueued(task="index", arguments={})]
    assert len({each.job_id for each in receipts}) == 4


def test_a_name_or_a_schedule_is_refused_with_the_remedy() -> None:
    tasks = Tasks("q")
    with pytest.raises(ValueError, match="unique excludes a name and a schedule"):
        tasks.task(unique=True, every=60)(index)
    task = tasks.task(unique=True)(index)
    with tasks.recording(), pytest.raises(ValueError, match="pass unique=False"):
        task.using(name="n").enqueue()
