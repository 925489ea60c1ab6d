"""The API of `hqueue_sdk` for asyncio. Messages, errors and outcomes are those of `hqueue_sdk`.

What `connect`, `producer`, `subscribe`, `subscribe_batch` and `pull` return can be awaited, or used in `async with`.

Listeners run as tasks on your event loop, and the SDK cancels one whose job the broker abandons.

A `send` or `flush` belongs to the task that calls it, even inside `asyncio.wait_for` or `gather`. If your own subtasks send through a
shared producer, flush in each of them or await their deliveries.
"""

import asyncio
import contextlib
import contextvars
import ssl
from collections.abc import Callable, Coroutine, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, Self

from . import _cancel, _explain, _job_status, _named, _put
from ._awaitables import Opening, coroutine_function, settle
from ._client import BaseClient, BaseQueue, Resource
from ._delivery import Delivery
from ._errors import ClosedError, Error
from ._explain import Explanation
from ._failures import current_sender
from ._job_status import JobStatus
from ._message import Data, Lag, Message, MessageId, Position, Receipt
from ._named import IfPending, Naming
from ._producer import BaseProducer, deadline_after
from ._puller import BasePuller
from ._push import Push
from ._registration import Options
from ._runtime import wait_on
from ._scanner import BaseScanner, Reader
from ._settings import File, check_timeout
from ._signals import stopping
from ._subscriber import BaseSubscriber, listening
from ._threads import Action

__all__ = ["Client", "Producer", "Puller", "Queue", "Scanner", "Subscriber", "connect"]


class _Closing(Resource):
    @coroutine_function
    def close(self, timeout: float | None = None) -> Coroutine[Any, Any, None]:
        """Drains subscribers and flushes producers. It is also called at the end of an `async with` block, and closing twice does no harm.

        After `timeout` seconds, unsent messages fail with `TimedOutError`, and unfinished listeners are no longer waited for.
        """
        check_timeout(timeout)
        return settle(self, self._close, timeout, current_sender())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class _Iterating(_Closing, Reader):
    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        if not self._buffer and not await wait_on(self._fill()):
            raise StopAsyncIteration
        return self._take()


class Scanner(BaseScanner, _Iterating):
    """An asynchronous iterator over stored messages, from `Queue.scan`. Use it from one task at a time."""


class Puller(BasePuller, _Iterating):
    """An asynchronous iterator over a subscriber's messages, from `Queue.pull`. Use it from one task at a time."""

    async def commit(self) -> bool:
        """Durably marks every message returned so far as consumed.

        Returns False if a seek has moved the subscriber back. The iteration then continues from there.
        """
        return await wait_on(self._commit())


class Producer(BaseProducer, _Closing):
    """A batching producer, from `Queue.producer`. Closing it flushes."""

    @coroutine_function
    def send(
        self,
        topic: Data,
        value: Data,
        *,
        key: Data | None = None,
        headers: Mapping[str, Data] | None = None,
        partition: int | None = None,
        timeout: float | None = None,
    ) -> Coroutine[Any, Any, Delivery]:
        """Adds a message to a batch. The delivery, or a later `flush`, tells whether it was stored.

        It waits while the buffer is full. After `timeout` seconds it raises `TimedOutError`, and the message is not sent.
        """
        return self._send(topic, value, key, headers, partition, timeout, current_sender())

    async def _send(
        self,
        topic: Data,
        value: Data,
        key: Data | None,
        headers: Mapping[str, Data] | None,
        partition: int | None,
        timeout: float | None,
        sender: object,
    ) -> Delivery:
        deadline = None if timeout is None else deadline_after(timeout)
        while (delivery := self._offer(topic, value, key, headers, partition, sender)) is None:
            await wait_on(self._room(deadline))
        return delivery

    @coroutine_function
    def flush(self, timeout: float | None = None) -> Coroutine[Any, Any, None]:
        """Waits for every message sent so far. After `timeout` seconds it raises `TimedOutError`, and the producer keeps trying.

        It raises if a message failed that this task has sent since its last flush, and for any failure that no flush has reported.
        """
        return settle(self, self._flush, timeout, current_sender())


class Subscriber(BaseSubscriber, _Closing):
    """Calls a listener on the event loop that subscribed, from `Queue.subscribe`. Closing it drains."""

    async def run(self) -> None:
        """Waits for `stop`, or on the main thread for SIGINT or SIGTERM, and then for the drain. Raises if the subscriber has died."""
        with stopping(self.stop):
            await wait_on(self._run())

    def _prepare(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._context.run(listening.set, self)
        self._tasks: dict[Push, asyncio.Task[None]] = {}

    def _start(self, push: Push, on_finished: Action) -> None:
        def create_task() -> None:
            task = self._loop.create_task(push.run_async(self._listener))
            self._tasks[push] = task
            task.add_done_callback(lambda _: self._tasks.pop(push))
            task.add_done_callback(lambda _: on_finished())

        try:
            self._loop.call_soon_threadsafe(create_task, context=self._context)
        except RuntimeError:
            on_finished()
            self._die(ClosedError("the event loop of the listener is closed"))

    def _interrupt(self, push: Push) -> None:
        def cancel_task() -> None:
            if task := self._tasks.get(push):
                task.cancel()

        # The application may have closed its loop.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(cancel_task)


class Queue(BaseQueue):
    """A queue, from `Client.queue`."""

    async def put(
        self,
        topic: Data,
        value: Data,
        *,
        key: Data | None = None,
        headers: Mapping[str, Data] | None = None,
        partition: int | None = None,
        idempotency_key: Data | None = None,
        delay: float | timedelta | None = None,
        deliver_at: datetime | None = None,
        name: str | None = None,
        if_pending: IfPending | None = None,
        cron: str | None = None,
        time_zone: str | None = None,
        every: float | timedelta | None = None,
    ) -> Receipt:
        """Stores one message durably. Messages with the same `key` go to the same partition.

        A repeat with the same `idempotency_key` stores nothing, so such a put is retried. `delay` and `every` are seconds or timedeltas.

        At most one delayed put per `key` and `name` is pending. A second one replaces it, unless `if_pending` is "keep". With `every`, or
        with `cron` in the IANA `time_zone` (UTC by default), a named put repeats until it is cancelled. A name excludes `partition` and
        `idempotency_key`. A named put is retried only after errors that have certainly stored nothing.
        """
        if name is None and if_pending is None and cron is None and time_zone is None and every is None:
            arguments = _put.encode(self.name, topic, value, key, headers, partition, idempotency_key, delay, deliver_at)
            return await wait_on(_put.publish(self._brokers, arguments, idempotency_key is not None))
        naming = Naming(name, if_pending, cron, time_zone, every)
        arguments = _named.encode(self.name, topic, value, key, headers, partition, idempotency_key, delay, deliver_at, naming)
        return await wait_on(_named.publish(self._brokers, arguments))

    async def cancel(self, handle: str | None = None, *, name: str | None = None, key: Data | None = None) -> bool:
        """Cancels a delayed put by the `handle` of its receipt, or by its `name` and `key`. Returns whether it was pending.

        Cancel a schedule by its name, because its handle changes with each occurrence.
        """
        return await wait_on(_cancel.cancel(self._brokers, self.name, handle, name, key))

    async def job_status(self, job_id: str | None, subscriber: str | None = None) -> JobStatus:
        """Asks what has become of a message for a subscriber, by the `job_id` of its receipt. The `produce` grant is enough.

        Without a subscriber, it reports the one that has made the least progress with the message. It raises the errors of `Tasks.status`.
        """
        return await wait_on(_job_status.fetch(self._brokers, _job_status.encode(self.name, job_id, subscriber)))

    async def explain(self, partition: int | str | Receipt, id: MessageId | None = None) -> Explanation:
        """Asks what has happened to a message, for each subscriber by name. It needs the `monitor` grant.

        Instead of a partition and an id, it takes the receipt of any put, or the handle of a delayed one.

        The result's own `state` is only about storage. To learn whether the message was consumed, read `outcome`, or call `job_status`.
        """
        return await wait_on(_explain.explain(self._brokers, self.name, partition, id))

    def producer(self, *, retry_for: float = 60.0, buffer_bytes: int = 32 << 20) -> Opening[Producer]:
        """Opens a producer that batches messages, and retries them without duplicates and in order.

        A message fails if it is not stored within `retry_for` seconds, at most 300. `send` waits while `buffer_bytes` are unacknowledged.
        """
        return Opening(Producer(self, retry_for=retry_for, buffer_bytes=buffer_bytes))

    def subscribe(
        self,
        name: str,
        listener: Callable[[Message], object],
        *,
        topics: Data | Iterable[Data] = (),
        topic_prefixes: Data | Iterable[Data] = (),
        match: Mapping[str, Data] | None = None,
        partitions: Iterable[int] = (),
        start: Position | None = None,
        concurrency: int | None = None,
        drain_timeout: float = 30.0,
        options: Options | None = None,
    ) -> Opening[Subscriber]:
        """Starts calling `listener` with each message. If the subscriber `name` is new, it is created at `start`.

        By default, a queue's first subscriber starts at `earliest` unless it has a `match`, and later ones at `latest`.

        `options` is a dict such as `{"ordering": "key", "max-attempts": 5}`, whose values are strings, integers or timedeltas. They also apply to an
        existing subscriber, unless an operator has set them or they loosen its order, which is logged as a warning.

        Returning consumes the message. `Busy` delivers it again without counting an attempt, and `Reject` makes it a dead letter. Any other
        exception retries it after a backoff, until it is out of attempts. Up to `concurrency` calls, at most 10,000, run at a time, for
        messages that need no order among them.

        Closing starts no further message, and waits up to `drain_timeout` seconds for the calls in flight. If the broker is down, it tries
        to report the last results until 5 seconds after the last call ended.

        Without `topics`, `partitions` or `concurrency`, the operator's settings apply, or else all topics, all partitions and 16.

        A message must have one of the `topics` or `topic_prefixes`, if any are given, and every header in `match`. With prefixes or
        headers, an existing subscriber must have the same filter.
        """
        subscriber = Subscriber(self, name, listener, topics, partitions, start, concurrency, drain_timeout, options, topic_prefixes, match)
        return Opening(subscriber)

    def subscribe_batch(
        self,
        name: str,
        listener: Callable[[list[Message]], object],
        *,
        topics: Data | Iterable[Data] = (),
        topic_prefixes: Data | Iterable[Data] = (),
        match: Mapping[str, Data] | None = None,
        partitions: Iterable[int] = (),
        start: Position | None = None,
        concurrency: int | None = None,
        drain_timeout: float = 30.0,
        options: Options | None = None,
    ) -> Opening[Subscriber]:
        """Like `subscribe`, but `listener` gets a list of messages of one partition.

        Returning consumes them all. Raising `FailedAt` consumes those before its index, and any other exception consumes none.
        A bare `Reject` of several messages counts as an ordinary failure, so wrap it in `FailedAt` to name the message.
        """
        subscriber = Subscriber(self, name, listener, topics, partitions, start, concurrency, drain_timeout, options, topic_prefixes, match)
        subscriber._is_batch = True
        return Opening(subscriber)

    def scan(
        self,
        *,
        start: Position = "earliest",
        stop: Position | None = None,
        topics: Data | Iterable[Data] = (),
        topic_prefixes: Data | Iterable[Data] = (),
        match: Mapping[str, Data] | None = None,
        partitions: Iterable[int] | Mapping[int, Position] | None = None,
        skip_damaged: bool = False,
    ) -> Scanner:
        """Iterates over the stored messages from `start` to just before `stop`, partition by partition.

        A position is a `MessageId`, a `datetime` with a time zone, or text such as `earliest`, `-10m` or `2026-03-29T02:30:00Z`.

        `partitions` selects some, and as a mapping gives each its own start. If messages were damaged on the broker's disk, the iteration
        ends with a `DamagedError`, unless `skip_damaged` is set.
        """
        return Scanner(
            self, start=start, stop=stop, topics=topics, topic_prefixes=topic_prefixes, match=match, partitions=partitions, skip_damaged=skip_damaged
        )

    def pull(
        self,
        name: str,
        *,
        topics: Data | Iterable[Data] = (),
        topic_prefixes: Data | Iterable[Data] = (),
        match: Mapping[str, Data] | None = None,
        partitions: Iterable[int] = (),
        start: Position | None = None,
        idle_timeout: float | None = None,
    ) -> Opening[Puller]:
        """Iterates over the messages after the checkpoints of the subscriber `name`, which is created at `start` if it is new.

        Only `commit` moves the checkpoints. With `idle_timeout`, the iteration ends once no message has come for that many seconds.
        Otherwise it waits for ever. Without `partitions`, it also reads those that are added to the queue later.

        Fetches and commits are retried for the client's `timeout`, and an offline partition does not hold up the others. Messages that are
        damaged on the broker's disk are skipped, and counted in the iterator's `damaged`.
        """
        puller = Puller(
            self, name, topics=topics, topic_prefixes=topic_prefixes, match=match, partitions=partitions, start=start, idle_timeout=idle_timeout
        )
        return Opening(puller)

    async def lag(self, subscriber: str) -> Lag:
        """Asks how far a subscriber is behind. An unknown name raises a `BrokerError` with the code `NOT_FOUND`."""
        return await wait_on(self._lag(subscriber))


class Client(BaseClient, _Closing):
    """The connections to a cluster, from `connect`. It can be used from any event loop, and survives `fork`."""

    def queue(self, name: str) -> Queue:
        """Returns the queue with this name. It makes no call, so a missing queue is reported by its first use."""
        return Queue(self, name)

    async def ensure_queue(self, name: str, *, partitions: int, ttl: float | timedelta | None = None) -> Queue:
        """Creates the queue if it is missing. By default it keeps a message for 7 days, and until every subscriber has finished it.

        With `ttl`, it keeps messages for that many seconds. An existing queue gets a longer TTL too, unless an operator has set its own.

        It needs the `admin` grant only if it has to create the queue.
        """
        await wait_on(self._ensure_queue(name, partitions, ttl))
        return Queue(self, name)

    async def run(self) -> None:
        """Waits until all subscribers have stopped. `stop` drains them together, and so do SIGINT and SIGTERM on the main thread.

        It also calls the signal handler that the application had installed. A second signal has its usual effect, unless it comes within a
        second of the first.

        If a subscriber dies of an internal error, this drains the others and raises its `Error`.
        """
        with stopping(self.stop):
            await wait_on(self._run())


def connect(
    url: str | None = None,
    *,
    tls: bool | ssl.SSLContext | None = None,
    tls_ca: File | None = None,
    tls_cert: File | None = None,
    tls_key: File | None = None,
    token: str | None = None,
    token_file: File | None = None,
    timeout: float = 30.0,
    connect_timeout: float = 5.0,
    max_concurrency: int | None = None,
    on_error: Callable[[Error], object] | None = None,
) -> Opening[Client]:
    """Connects to the first broker of `url`, `[hqueue://]HOST:PORT[,HOST:PORT]`, that answers.

    Omitted arguments come from HQUEUE_CONNECT, HQUEUE_TLS, HQUEUE_TLS_CA, HQUEUE_TLS_CERT, HQUEUE_TLS_KEY, and HQUEUE_TOKEN_FILE or
    HQUEUE_TOKEN. The arguments for TLS and the token correspond to the flags of the command line, and `tls` can also be an `ssl.SSLContext`.

    `timeout` limits the seconds that a call waits for its reply, and for which it is retried if that is safe. `connect_timeout` limits the
    seconds for opening a connection.

    `max_concurrency` limits the listener tasks of all subscribers together. Set it if you have hundreds of subscribers, and make it
    larger than the number of listeners that may block at once. A task's own `slots` are in addition to it.

    `on_error` is called on a thread of the SDK with the connection failures and refusals of subscribers, and with the errors of dropped
    messages.
    """
    client = Client(
        url,
        tls=tls,
        tls_ca=tls_ca,
        tls_cert=tls_cert,
        tls_key=tls_key,
        token=token,
        token_file=token_file,
        timeout=timeout,
        connect_timeout=connect_timeout,
        max_concurrency=max_concurrency,
        on_error=on_error,
    )
    return Opening(client)
