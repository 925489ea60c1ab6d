"""An attached consumer: it keeps a stream to every owner of its partitions, and hands the pushes to a listener."""

import asyncio
import contextvars
import os
import re
import socket
from collections.abc import Callable, Iterable, Sequence
from typing import Concatenate, TypeVar, cast

from . import _decode, _encode, _runtime
from ._client import BaseQueue, P, Resource
from ._errors import Error, is_transient
from ._message import Data, Message, Position, position_text
from ._push import Ledger, Listener, Push
from ._runtime import log
from ._stream import Stream

_ATTACH_SECONDS = 5

listening: contextvars.ContextVar["BaseSubscriber | None"] = contextvars.ContextVar("listening", default=None)
"""The subscriber whose listener is running in this thread or task."""


class BaseSubscriber(Resource, _runtime.ForkAware):
    _is_batch = False

    def __init__(
        self,
        queue: BaseQueue,
        name: str,
        listener: Callable[[Message], object],
        *,
        topics: Data | Iterable[Data] = (),
        partitions: Iterable[int] = (),
        start: Position = "latest",
        concurrency: int = 16,
        drain_timeout: float = 30.0,
    ) -> None:
        """Starts calling `listener` with each message, and creates the subscriber `name` at `start` if it is new.

        Returning consumes the message. Raising retries it, except for `Busy` and `Reject`. Up to `concurrency` calls, at most 256, run at a
        time, for messages that need no order among them. Closing waits up to `drain_timeout` seconds for the calls in flight.
        """
        if not callable(listener):
            raise TypeError("the listener must be callable")
        if not 1 <= concurrency <= 256:
            raise ValueError("concurrency must be 1 to 256")
        self.name = name
        self._queue = queue
        self._brokers = queue._brokers
        self._listener: Listener = listener
        self._concurrency = concurrency
        self._drain_timeout = drain_timeout
        registration = _encode.nested(
            2,
            _encode.string(1, name),
            _encode.string(2, ""),
            _encode.topics(3, topics),
            _encode.partitions(4, partitions),
            _encode.string(5, position_text(start)),
            _encode.string(9, str(concurrency)),
        )
        consumer_id = f"{re.sub(r'[^A-Za-z0-9_.-]', '_', socket.gethostname())[:100]}-{os.urandom(6).hex()}"
        self._attach_arguments = (_encode.string(1, queue.name), registration, _encode.string(3, consumer_id))
        super().__init__()

    def _reset(self) -> None:
        """In a forked child this leaves a stopped subscriber: the streams stay with the parent."""
        self._streams: set[Stream] = set()
        self._ledger = Ledger()
        self._last_owners: Sequence[str] = ()
        self._last_failed = ""
        self._joining: dict[str, asyncio.Task[None]] = {}
        self._supervisor: asyncio.Task[None] | None = None
        self._draining: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()

    def _start(self, push: Push, on_finished: Callable[[], object]) -> None:
        """Has the listener run the push, away from the I/O thread."""
        raise NotImplementedError

    def _release(self) -> None:
        """Called after the last push."""

    async def _open(self) -> None:
        self._queue._client._check_open()
        *others, last = self._brokers.in_order()
        for address in others:
            try:
                await self._attach(address)
                break
            except Error as error:
                if not is_transient(error):
                    raise
        else:
            await self._attach(last)
        self._supervisor = _runtime.spawn(self._supervise())
        self._queue._client._consumers.add(self)

    async def _attach(self, address: str) -> None:
        connection = await self._brokers.dial(address)
        try:
            attached = await connection.call("attach", _decode.struct(_decode.Attached), self._attach_arguments, _ATTACH_SECONDS)
        except Error:
            connection.close()
            raise
        stream = Stream(connection, attached)
        self._streams.add(stream)
        self._changed.set()
        _runtime.spawn(self._read(stream))
        if self._draining is not None:
            stream.detach()

    async def _try_attach(self, address: str, failures: set[str]) -> None:
        """Logs each of `failures` once."""
        try:
            await self._attach(address)
        except Error as error:
            self._last_failed = address
            if str(error) not in failures:
                failures.add(str(error))
                log.warning("subscriber %r cannot attach, and keeps trying: %s", self.name, error)

    async def _read(self, stream: Stream) -> None:
        try:
            await stream.read(self._on_push, self._changed.set)
        except Error as error:
            if self._draining is None:
                log.warning("subscriber %r lost a stream: %s", self.name, error)
        finally:
            self._streams.remove(stream)
            self._last_owners, self._last_failed = stream.owners, stream.connection.address
            self._changed.set()

    def _missing_owners(self) -> set[str]:
        return {owner for stream in self._streams for owner in stream.owners if owner} - {stream.address for stream in self._streams}

    async def _supervise(self) -> None:
        while self._draining is None:
            if not self._streams:
                await self._reattach()
            self._changed.clear()
            for owner in self._missing_owners() - self._joining.keys():
                self._joining[owner] = _runtime.spawn(self._join(owner))
            if self._streams:
                await self._changed.wait()

    async def _reattach(self) -> None:
        failures: set[str] = set()
        for backoff in _runtime.backoffs():
            await asyncio.sleep(backoff)
            if self._streams or self._draining is not None:
                return
            candidates = list(dict.fromkeys([*self._brokers.addresses, *filter(None, self._last_owners)]))
            after = candidates.index(self._last_failed) + 1 if self._last_failed in candidates else 0
            await self._try_attach(candidates[after % len(candidates)], failures)
            if self._streams:
                return

    async def _join(self, owner: str) -> None:
        failures: set[str] = set()
        backoffs = _runtime.backoffs()
        while owner in self._missing_owners() and self._draining is None:
            await self._try_attach(owner, failures)
            await asyncio.sleep(next(backoffs))
        del self._joining[owner]

    def _on_push(self, stream: Stream, pushed: _decode.Pushed) -> None:
        push = Push(pushed, self._is_batch)
        if self._draining is not None or not self._ledger.admit(push):
            stream.answer(push)
            return
        stream.unanswered[push.id] = push
        loop = asyncio.get_running_loop()
        self._start(push, lambda: loop.call_soon_threadsafe(self._on_finished, stream, push))

    def _on_finished(self, stream: Stream, push: Push) -> None:
        self._ledger.finish(push)
        stream.answer(push)
        if self._draining is not None:
            self._changed.set()

    def stop(self) -> None:
        """Starts draining, which ends `run`, and returns at once. It can be called from any thread, a listener or a signal handler."""
        _runtime.loop().call_soon_threadsafe(self._begin_drain)

    def _begin_drain(self) -> None:
        if self._draining is None and self._supervisor is not None:
            self._draining = _runtime.spawn(self._drain())
            for task in (self._supervisor, *self._joining.values()):
                task.cancel()
            for pushes in self._ledger.unfinished.values():
                for push in pushes:
                    push.must_stop = True
            for stream in self._streams:
                stream.detach()

    async def _drain(self) -> None:
        async def drained() -> None:
            while self._streams or self._ledger.unfinished:
                self._changed.clear()
                await self._changed.wait()

        try:
            await asyncio.wait_for(drained(), self._drain_timeout)
        except asyncio.TimeoutError:
            log.warning("subscriber %r did not drain in time: its unfinished messages will be delivered again", self.name)
        for stream in self._streams:
            stream.connection.close()
        self._release()

    async def _drained(self) -> None:
        if self._supervisor is not None:
            await asyncio.wait([self._supervisor])
        if self._draining is not None:
            await asyncio.wait([self._draining])

    async def _close(self) -> None:
        """Finishes the listener's calls in flight, starts no others, and has the broker store the checkpoints."""
        self._begin_drain()
        # A listener that closes its own subscriber cannot wait for itself.
        if listening.get() is not self:
            await self._drained()


S = TypeVar("S", bound=BaseSubscriber)
OnMessage = Callable[[Message], object]
OnBatch = Callable[[list[Message]], object]


def batched(kind: Callable[Concatenate[BaseQueue, str, OnMessage, P], S]) -> Callable[Concatenate[BaseQueue, str, OnBatch, P], S]:
    def create(queue: BaseQueue, name: str, listener: OnBatch, *args: P.args, **kwargs: P.kwargs) -> S:
        """Like `subscribe`, but `listener` gets a list of messages of one partition.

        Returning consumes them all. Raising `FailedAt` consumes those before its index, and any other exception consumes none.
        """
        subscriber = kind(queue, name, cast(OnMessage, listener), *args, **kwargs)
        subscriber._is_batch = True
        return subscriber

    return create  # type: ignore[return-value]  # Concatenate cannot name its arguments.
