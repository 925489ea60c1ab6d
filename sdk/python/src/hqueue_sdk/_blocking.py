"""The blocking API."""

import inspect
import queue
import threading
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from ._client import BaseClient, BaseQueue, P, R, Resource, creates, opened
from ._delivery import Delivery
from ._message import Data, Message
from ._producer import BaseProducer
from ._puller import BasePuller
from ._push import Push
from ._runtime import block_on, blocking, documented, log
from ._scanner import BaseScanner, Reader
from ._signals import stopping
from ._subscriber import BaseSubscriber, batched, listening

if TYPE_CHECKING:
    from typing_extensions import Self


class _Closing(Resource):
    def close(self) -> None:
        """Also called at the end of a `with` block. Closing twice does no harm."""
        block_on(self._close())

    def __enter__(self) -> "Self":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _Iterating(_Closing, Reader):
    def __iter__(self) -> "Self":
        return self

    def __next__(self) -> Message:
        if not self._buffer and not block_on(self._fill()):
            raise StopIteration
        return self._take()


class Scanner(BaseScanner, _Iterating):
    """An iterator over stored messages, from `Queue.scan`."""


class Puller(BasePuller, _Iterating):
    """An iterator over a subscriber's messages, from `Queue.pull`."""

    commit = blocking(BasePuller._commit)


class Producer(BaseProducer, _Closing):
    """A batching producer, from `Queue.producer`. Closing it flushes."""

    def send(
        self, topic: Data, value: Data, *, key: Data | None = None, headers: Mapping[str, Data] | None = None, partition: int | None = None
    ) -> Delivery:
        """Adds a message to a batch. Waits while the buffer is full, and after a pause for the partition count."""
        while (delivery := self._offer(topic, value, key, headers, partition)) is None:
            block_on(self._room())
        return delivery

    flush = blocking(BaseProducer._flush)


class Subscriber(BaseSubscriber, _Closing):
    """Calls a listener on its own threads, from `Queue.subscribe`. Closing it drains."""

    def run(self) -> None:
        """Waits for SIGINT, SIGTERM or `stop`, and then until the subscriber has drained. Only the main thread gets signals."""
        with stopping(self.stop):
            block_on(self._drained())

    def _reset(self) -> None:
        super()._reset()
        self._jobs: queue.SimpleQueue[tuple[Push, Callable[[], object]] | None] = queue.SimpleQueue()
        self._counting = threading.Lock()
        self._threads = self._busy = 0

    def _prepare(self) -> None:
        if inspect.iscoroutinefunction(self._listener):
            raise TypeError("an async listener needs hqueue_sdk.aio")

    def _start(self, push: Push, on_finished: Callable[[], object]) -> None:
        self._jobs.put((push, on_finished))
        if self._threads == 0:
            self._threads = 1
            self._start_worker(1)

    def _start_worker(self, number: int) -> None:
        # Daemon threads, unlike those of an executor, let the process exit when a listener hangs.
        threading.Thread(target=self._work, name=f"hqueue-{self.name}-{number}", daemon=True).start()

    def _keep_a_spare_worker(self) -> None:
        """Workers start each other. Starting a thread waits behind CPU-bound listeners, which would delay the I/O thread's heartbeats."""
        with self._counting:
            self._busy += 1
            if self._busy < self._threads or self._threads == self._concurrency:
                return
            number = self._threads = self._threads + 1
        try:
            self._start_worker(number)
        except RuntimeError as error:
            log.warning("subscriber %r runs with fewer threads: %s", self.name, error)

    def _work(self) -> None:
        listening.set(self)
        for push, on_finished in iter(self._jobs.get, None):
            self._keep_a_spare_worker()
            push.run(self._listener)
            with self._counting:
                self._busy -= 1
            on_finished()
            del push, on_finished
        self._release()

    def _release(self) -> None:
        """Ends one worker, which ends the next."""
        self._jobs.put(None)


def _opens(kind: Callable[P, R]) -> Callable[P, R]:
    def call(*args: P.args, **kwargs: P.kwargs) -> R:
        resource = kind(*args, **kwargs)
        resource._prepare()
        return block_on(opened(resource))

    return documented(call, kind)


class Queue(BaseQueue):
    """A queue, from `Client.queue`."""

    put = blocking(BaseQueue._put)
    producer = _opens(Producer)
    subscribe = _opens(Subscriber)
    subscribe_batch = _opens(batched(Subscriber))
    scan = creates(Scanner)
    pull = _opens(Puller)


class Client(BaseClient, _Closing):
    """The connections to a cluster, from `connect`. It is thread-safe and survives `fork`."""

    def queue(self, name: str) -> Queue:
        """Makes no call, so a missing queue is reported by its first use."""
        return Queue(self, name)


connect = _opens(Client)
