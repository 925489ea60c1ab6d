"""The API of `hqueue_sdk` for asyncio. Messages, errors and outcomes are those of `hqueue_sdk`.

What `connect`, `producer`, `subscribe`, `subscribe_batch` and `pull` return can be awaited, or used in `async with`.
"""

import asyncio
from collections.abc import Callable, Generator, Mapping
from typing import TYPE_CHECKING, Any, Generic

from ._client import BaseClient, BaseQueue, P, R, Resource, creates, opened
from ._delivery import Delivery
from ._message import Data, Message
from ._producer import BaseProducer
from ._puller import BasePuller
from ._push import Push
from ._runtime import awaitable, documented, wait_on
from ._scanner import BaseScanner, Reader
from ._signals import stopping
from ._subscriber import BaseSubscriber, batched, listening

if TYPE_CHECKING:
    from typing_extensions import Self

__all__ = ["Client", "Producer", "Puller", "Queue", "Scanner", "Subscriber", "connect"]


class _Closing(Resource):
    async def close(self) -> None:
        """Also called at the end of an `async with` block. Closing twice does no harm."""
        await wait_on(self._close())

    async def __aenter__(self) -> "Self":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class _Iterating(_Closing, Reader):
    def __aiter__(self) -> "Self":
        return self

    async def __anext__(self) -> Message:
        if not self._buffer and not await wait_on(self._fill()):
            raise StopAsyncIteration
        return self._take()


class Scanner(BaseScanner, _Iterating):
    """An asynchronous iterator over stored messages, from `Queue.scan`."""


class Puller(BasePuller, _Iterating):
    """An asynchronous iterator over a subscriber's messages, from `Queue.pull`."""

    commit = awaitable(BasePuller._commit)


class Producer(BaseProducer, _Closing):
    """A batching producer, from `Queue.producer`. Closing it flushes."""

    async def send(
        self, topic: Data, value: Data, *, key: Data | None = None, headers: Mapping[str, Data] | None = None, partition: int | None = None
    ) -> Delivery:
        """Adds a message to a batch. Await the delivery to know that the message is stored.

        Waits while the buffer is full, and after a pause for the partition count.
        """
        while (delivery := self._offer(topic, value, key, headers, partition)) is None:
            await wait_on(self._room())
        return delivery

    flush = awaitable(BaseProducer._flush)


class Subscriber(BaseSubscriber, _Closing):
    """Calls a listener on the event loop that subscribed, from `Queue.subscribe`. Closing it drains."""

    async def run(self) -> None:
        """Waits for SIGINT, SIGTERM or `stop`, and then until the subscriber has drained. Only the main thread gets signals."""
        with stopping(self.stop):
            await wait_on(self._drained())

    def _prepare(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._slots = asyncio.Semaphore(self._concurrency)
        self._tasks: set[asyncio.Task[None]] = set()

    def _start(self, push: Push, on_finished: Callable[[], object]) -> None:
        async def work() -> None:
            listening.set(self)
            async with self._slots:
                await push.run_async(self._listener)

        def create_task() -> None:
            task = self._loop.create_task(work())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            task.add_done_callback(lambda _: on_finished())

        try:
            self._loop.call_soon_threadsafe(create_task)
        except RuntimeError:
            # The application has closed its event loop without closing the subscriber.
            on_finished()
            self.stop()


class _Opening(Generic[R]):
    def __init__(self, resource: R) -> None:
        self._resource = resource

    def __await__(self) -> Generator[Any, None, R]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> R:
        self._resource._prepare()
        try:
            return await wait_on(opened(self._resource))
        except asyncio.CancelledError:
            # The I/O thread may have finished opening it.
            await wait_on(self._resource._close())
            raise

    async def __aexit__(self, *_: object) -> None:
        await wait_on(self._resource._close())


def _opens(kind: Callable[P, R]) -> Callable[P, _Opening[R]]:
    def call(*args: P.args, **kwargs: P.kwargs) -> _Opening[R]:
        return _Opening(kind(*args, **kwargs))

    return documented(call, kind)


class Queue(BaseQueue):
    """A queue, from `Client.queue`."""

    put = awaitable(BaseQueue._put)
    producer = _opens(Producer)
    subscribe = _opens(Subscriber)
    subscribe_batch = _opens(batched(Subscriber))
    scan = creates(Scanner)
    pull = _opens(Puller)


class Client(BaseClient, _Closing):
    """The connections to a cluster, from `connect`. It can be used from any event loop, and survives `fork`."""

    def queue(self, name: str) -> Queue:
        """Makes no call, so a missing queue is reported by its first use."""
        return Queue(self, name)


connect = _opens(Client)
