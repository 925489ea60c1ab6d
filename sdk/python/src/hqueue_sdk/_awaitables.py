"""What the methods of `aio` return."""

import asyncio
import inspect
from collections.abc import Callable, Generator
from typing import Any

from ._client import Resource
from ._failures import current_sender
from ._runtime import Job, wait_on


def coroutine_function[F: Callable[..., Any]](function: F) -> F:
    """Marks a function that returns a coroutine, so that `inspect` and `unittest.mock` treat it like `async def`.

    Sends and flushes must know the task that calls them. The body of an `async def` would see the task that `asyncio.wait_for`, `gather`
    or `shield` creates for it instead.
    """
    return inspect.markcoroutinefunction(function)


async def settle(resource: Resource, job: Callable[[float | None], Job[None]], timeout: float | None, sender: object) -> None:
    """Runs a flush or close, and raises the failure that is due to `sender`."""
    await wait_on(job(timeout))
    resource._raise_failure(sender)


class Opening[R: Resource]:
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
