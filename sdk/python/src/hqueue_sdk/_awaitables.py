"""What the methods of `aio` return."""

import asyncio
import functools
import inspect
import sys
from collections.abc import Callable, Generator
from types import FunctionType, MethodType
from typing import Any, Generic, TypeVar, cast

from ._client import Resource
from ._failures import current_sender
from ._runtime import Job, wait_on

F = TypeVar("F", bound=Callable[..., Any])
R = TypeVar("R", bound=Resource)


def coroutine_function(function: F) -> F:
    """Marks a function that returns a coroutine, so that `inspect` and `unittest.mock` treat it like `async def`.

    Sends and flushes must know the task that calls them. The body of an `async def` would see the task that `asyncio.wait_for`, `gather`
    or `shield` creates for it instead.
    """
    if sys.version_info >= (3, 12):
        return inspect.markcoroutinefunction(function)

    # Before 3.12, Python looks only at a flag of the code. Setting it on the function would change how it runs, so a proxy carries it.
    class Proxy:
        __class__ = cast(Any, FunctionType)
        __code__ = function.__code__.replace(co_flags=function.__code__.co_flags | inspect.CO_COROUTINE)
        __call__ = staticmethod(function)

        def __get__(self, instance: object, owner: type | None = None) -> object:
            return self if instance is None else MethodType(self, instance)

        def __getattr__(self, name: str) -> object:
            return getattr(function, name)

    return cast(F, functools.update_wrapper(Proxy(), function))


async def settle(resource: Resource, job: Callable[[float | None], Job[None]], timeout: float | None, sender: object) -> None:
    """Runs a flush or close, and raises the failure that is due to `sender`."""
    await wait_on(job(timeout))
    resource._raise_failure(sender)


class Opening(Generic[R]):
    """Await this, or use it in `async with`."""

    def __init__(self, resource: R) -> None:
        self._resource = resource

    def __await__(self) -> Generator[Any, None, R]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> R:
        self._resource._prepare()
        try:
            await wait_on(self._resource._open())
        except asyncio.CancelledError:
            # The I/O thread may have finished opening it.
            await wait_on(self._resource._close())
            raise
        return self._resource

    async def __aexit__(self, *_: object) -> None:
        await settle(self._resource, self._resource._close, None, current_sender())
