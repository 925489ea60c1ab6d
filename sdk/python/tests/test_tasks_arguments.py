"""A task gets the arguments that were enqueued, whatever its annotations and decorators."""

import functools
import json
from collections.abc import Mapping
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Annotated, NewType
from uuid import UUID

import pytest

from hqueue_sdk import Reject
from hqueue_sdk.tasks import Tasks
from hqueue_sdk.tasks._arguments import HEADER, PATHS_HEADER, Arguments

ID = UUID(int=7)
NOON = datetime(2030, 1, 2, 12, 0, 0, 123456, UTC)
VALUES = [2**70, 0.1, "Zoë", str(ID), ID, NOON, NOON.date(), time(1, 2), Decimal("0.10"), [ID, None], {"b": [NOON], "a": 1}]
MIXED = [
    {"id": ID, "name": "ann", "text": str(ID)},
    [ID, NOON, "text", None, [], {}],
    [{"id": ID, "paid": NOON}, {"id": ID, "paid": None}],
    {"0": {"*": [[Decimal(1), "EUR"], [Decimal(2), "USD"]]}, "": time(1, 2)},
]


def ship(order, express=False):
    return order, express


def ship_in(session, order: UUID, note: str = ""):
    return session, order, note


def wrapping(function, wrapper):
    return functools.wraps(function)(wrapper)


READS = wrapping(ship, lambda *args, **kwargs: (args, kwargs))
ADDS = wrapping(ship_in, lambda *args, **kwargs: ship_in("session", *args, **kwargs))
REPLACES = wrapping(ship, lambda order_id, *args, **kwargs: ship({"id": order_id}, *args, **kwargs))
REMOVES = wrapping(ship, lambda *args, tenant, **kwargs: (tenant, ship(*args, **kwargs)))


@pytest.mark.parametrize("value", VALUES + MIXED, ids=repr)
def test_a_value_arrives_unchanged_in_every_kind_of_parameter(value):
    task = Tasks("q").task(lambda a, /, b, *rest, c, **others: (a, b, rest, c, others))
    for rest in ([], [value, value], ["text", value], [ID, value]):
        assert repr(task.call(value, value, *rest, c=value, d=value)) == repr(task(value, value, *rest, c=value, d=value))


def test_a_unit_test_sees_what_the_worker_sees():
    tasks = Tasks("q")
    task = tasks.task(ship)
    assert task.call((1, 2)) == ([1, 2], False)
    with tasks.recording() as enqueued:
        task.enqueue(ID, MIXED[0])
    assert (enqueued[0].arguments, enqueued[0].headers) == ({"order": ID, "express": MIXED[0]}, None)


@pytest.mark.parametrize(
    ("function", "args", "kwargs", "stored"),
    [
        (READS, [1], {"express": True}, ["order", "express"]),
        (READS, [], {"order": 1}, ["order"]),
        (ADDS, [ID], {}, ["*"]),
        (ADDS, [ID, str(ID)], {}, ["session", "order"]),
        (ADDS, [], {"order": ID}, ["order"]),
        (REPLACES, [ID, True], {}, ["order_id", "express"]),
        (REPLACES, [], {"order_id": 1}, ["order_id"]),
        (REMOVES, [1], {"tenant": "acme"}, ["*", "tenant"]),
        (functools.cache(ship), [1], {}, ["order"]),
    ],
)
def test_a_decorator_gets_the_call_that_was_enqueued(function, args, kwargs, stored):
    assert Tasks("q").task(function).call(*args, **kwargs) == function(*args, **kwargs)
    value, _ = Arguments("t", function).encode(args, kwargs)
    assert list(json.loads(value)) == stored


def test_a_decorator_decides_which_calls_fit():
    with pytest.raises(TypeError, match="tenant"):
        Arguments("t", REMOVES).encode([1], {})
    assert Arguments("t", wrapping(ship, lambda **kwargs: None)).round_trip([1], {}) == ([], {"order": 1})


@pytest.mark.parametrize(
    ("annotation", "stored", "expected"),
    [
        (UUID, str(ID), ID),
        (UUID, "latest", "latest"),
        (UUID | str, str(ID), str(ID)),
        (Annotated[NewType("Id", UUID), "an id"], str(ID), ID),
        (Mapping[str, list[date | None]], {"a": ["2030-01-02", None]}, {"a": [NOON.date(), None]}),
        (datetime, "2030-01-02T12:00:00.123456789Z", NOON),
        ("Optional[decimal.Decimal]", "0.10", Decimal("0.10")),
        ("Missing", "0.10", "0.10"),
    ],
)
def test_annotations_restore_a_job_without_the_header(annotation, stored, expected):
    def function(a: annotation, *rest: annotation, **others: annotation):
        pass

    value = json.dumps({"a": stored, "*": [stored], "b": stored}).encode()
    assert Arguments("t", function).decode(value, {}) == ([expected, expected], {"b": expected})


def test_deferred_annotations_may_name_what_is_not_imported():
    def function(order: uuid.UUID, user: Missing) -> Missing:  # noqa: F821
        pass

    for each in (function, wrapping(function, lambda *args, **kwargs: None)):
        value = json.dumps({"order": str(ID), "user": 1}).encode()
        assert Tasks("q").task(each)._arguments.decode(value, {}) == ([], {"order": ID, "user": 1})


def test_sorted_arguments_do_not_depend_on_the_order_of_a_dict():
    encode = functools.partial(Arguments("t", lambda **others: None).encode, [], is_sorted=True)
    assert encode({"a": ID, "b": {"x": ID, "y": 2}}) == encode({"b": {"y": 2, "x": ID}, "a": ID})
    assert encode({"a": {"x": ID, "y": NOON}}) == encode({"a": {"y": NOON, "x": ID}})


def test_the_header_of_another_job_is_not_passed_on():
    arguments = Arguments("t", ship)
    _, headers = arguments.encode([ID, MIXED[0]], {}, {"trace": "1"})
    assert arguments.encode([1], {}, headers) == (b'{"order":1}', {"trace": "1"})


@pytest.mark.parametrize("value", [b'{"order":1e999}', b'{"order":"\xed\xa0\x80"}', b'{"*":"ab"}'])
def test_a_value_that_would_change_is_rejected(value):
    with pytest.raises(Reject):
        Arguments("t", ship).decode(value, {})


@pytest.mark.parametrize("header", ["", "[]", '{"positional":[]}', '{"types":[["order","UUID"]]}', '{"types":[["order","set"]]}'])
def test_an_invalid_header_is_rejected(header):
    with pytest.raises(Reject, match=HEADER):
        Arguments("t", ship).decode(b'{"order":"a"}', {HEADER: header})


def test_only_mixed_arguments_are_in_the_header_of_paths():
    _, headers = Arguments("t", ship).encode([[MIXED[0]] * 1000, {"id": ID}], {})
    assert headers == {HEADER: '{"types":[["express","UUID"]]}', PATHS_HEADER: '{"order":[{"id":"UUID"}]}'}


@pytest.mark.parametrize("paths", ["", "[]", "1", '"UUID"', '["UUID"]', '["Decimal"]', '["set"]', '{"1":"UUID"}', '{"id":"UUID"}'])
def test_invalid_paths_are_rejected(paths):
    with pytest.raises(Reject, match=PATHS_HEADER):
        Arguments("t", ship).decode(b'{"order":["a"]}', {PATHS_HEADER: f'{{"order":{paths}}}'})
