"""What `help` and `unittest.mock` see. test_package.py runs mypy and pyright."""

import asyncio
import functools
import inspect
import pydoc
from unittest.mock import create_autospec

import pytest

import hqueue_sdk
from hqueue_sdk import aio


def parameters(item: object) -> dict[str, object]:
    functions = inspect.getmembers(item, inspect.isfunction) if inspect.isclass(item) else [("connect", item)]
    public = {name: function for name, function in functions if not name.startswith("_")}
    assert all(function.__name__ == name and function.__doc__ for name, function in public.items())
    return {name: inspect.signature(function).parameters for name, function in public.items()}


@pytest.mark.parametrize("name", aio.__all__)
def test_both_apis_have_the_same_documented_methods(name: str) -> None:
    assert parameters(getattr(hqueue_sdk, name)) == parameters(getattr(aio, name)) != {}


def test_help_shows_the_arguments_and_results() -> None:
    text = "".join(pydoc.plain(pydoc.render_doc(hqueue_sdk)).replace(" | ", " ").split())
    for expected in ("connect(url:", "subscribe_batch(self,name:str,listener:", "producer(self,*,retry_for:"):
        assert expected in text
    assert inspect.signature(hqueue_sdk.connect).return_annotation is hqueue_sdk.Client


def test_mocks_check_their_arguments() -> None:
    create_autospec(hqueue_sdk.connect)()
    queue = create_autospec(hqueue_sdk.Queue, instance=True)
    queue.producer()
    queue.subscribe_batch(queue.name, print, start="earliest")
    queue.subscribe_batch.assert_called_once_with(name=queue.name, listener=print, start="earliest")
    with pytest.raises(TypeError):
        queue.subscribe_batch("s", print, begin="earliest")


def test_mocks_of_the_asyncio_api_can_be_awaited() -> None:
    async def main() -> None:
        await queue.put("t", "v")
        await producer.send("t", "v", key="k")
        await producer.flush(timeout=1)
        await producer.close()

    queue, producer = (create_autospec(kind, instance=True) for kind in (aio.Queue, aio.Producer))
    asyncio.run(main())
    producer.send.assert_awaited_once_with("t", "v", key="k")
    with pytest.raises(TypeError):
        producer.send("t")


@pytest.mark.parametrize("name", ["send", "flush", "close"])
def test_frameworks_can_tell_that_a_method_must_be_awaited(name: str) -> None:
    method = getattr(aio.Producer(aio.Client().queue("q")), name)
    assert inspect.iscoroutinefunction(getattr(aio.Producer, name))
    assert inspect.iscoroutinefunction(method)
    assert "self" not in inspect.signature(functools.partial(method, timeout=1)).parameters
