"""The blocking API. The signatures are written out here and in `aio`, so that tools can read them, and a test keeps the two equal."""

import inspect
import ssl
import sys
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Self

from . import _cancel, _explain, _job_status, _named, _put
from ._client import BaseClient, BaseQueue, Resource
from ._delivery import Delivery
from ._errors import Error
from ._explain import Explanation
from ._failures import current_sender
from ._job_status import JobStatus
from ._message import Data, Lag, Message, MessageId, Position, Receipt
from ._named import IfPending, Naming
from ._producer import BaseProducer, deadline_after
from ._puller import BasePuller
from ._push import Push
from ._registration import Options
from ._runtime import block_on, process
from ._scanner import BaseScanner, Reader
from ._settings import File, check_timeout
from ._signals import CHECK_SECONDS, stopping
from ._subscriber import BaseSubscriber, listening
from ._threads import Action, Workers


class _Closing(Resource):
    def close(self, timeout: float | None = None) -> None:
        """Drains subscribers and flushes producers. It is also called at the end of a `with` block, and closing twice does no harm.

        After `timeout` seconds, unsent messages fail with `TimedOutError`, and unfinished listeners are no longer waited for.
        """
        check_timeout(timeout)
        # A finalizer may call this after the SDK's exit hook has done the work and Python has stopped the I/O thread.
        if not sys.is_finalizing():
            block_on(self._close(timeout))
            self._raise_failure(current_sender())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _Iterating(_Closing, Reader):
    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Message:
        if not self._buffer and not block_on(self._fill()):
            raise StopIteration
        return self._take()


class Scanner(BaseScanner, _Iterating):
    """An iterator over stored messages, from `Queue.scan`. Use it from one thread at a time."""


class Puller(BasePuller, _Iterating):
    """An iterator over a subscriber's messages, from `Queue.pull`. Use it from one thread at a time."""

    def commit(self) -> bool:
        """Durably marks every message returned so far as consumed.

        Returns False if a seek has moved the subscriber back. The iteration then continues from there.
        """
        return block_on(self._commit())


class Producer(BaseProducer, _Closing):
    """A batching producer, from `Queue.producer`. Closing it flushes."""

    def send(
        self,
        topic: Data,
        value: Data,
        *,
        key: Data | None = None,
        headers: Mapping[str, Data] | None = None,
        partition: int | None = None,
        timeout: float | None = None,
    ) -> Delivery:
        """Adds a message to a batch. The delivery, or a later `flush`, tells whether it was stored.

        It waits while the buffer is full. After `timeout` seconds it raises `TimedOutError`, and the message is not sent.
        """
        deadline = None if timeout is None else deadline_after(timeout)
        while (delivery := self._offer(topic, value, key, headers, partition, current_sender())) is None:
            block_on(self._room(deadline))
        return delivery

    def flush(self, timeout: float | None = None) -> None:
        """Waits for every message sent so far. After `timeout` seconds it raises `TimedOutError`, and the producer keeps trying.

        It raises if a message failed that this thread has sent since its last flush, and for any failure that no flush has reported.
        """
        block_on(self._flush(timeout))
        self._raise_failure(current_sender())


class Subscriber(BaseSubscriber, _Closing):
    """Calls a listener on its own threads, from `Queue.subscribe`. Closing it drains."""

    def run(self) -> None:
        """Waits for `stop`, or on the main thread for SIGINT or SIGTERM, and then for the drain. Raises if the subscriber has died."""
        with stopping(self.stop):
            block_on(self._run(), CHECK_SECONDS)

    def _prepare(self) -> None:
        if inspect.iscoroutinefunction(self._listener):
            raise TypeError("an async listener needs hqueue_sdk.aio")
        shared = self._scheduler.shared_workers()
        self._workers, self._owns_workers = shared or Workers(self.name), shared is None
        if self._owns_workers:
            self._workers.start()

    def _start(self, push: Push, on_finished: Action) -> None:
        def work() -> None:
            listening.set(self)
            try:
                push.run(self._listener)
            finally:
                on_finished()

        if self._owns_workers:
            self._workers.set_limit(self._dispatcher.member.concurrency, starter=process().logs)
        self._workers.post(work)

    def _release(self) -> None:
        if self._owns_workers:
            self._workers.post(None)


def _open[R: Resource](resource: R) -> R:
    resource._prepare()
    block_on(resource._open())
    return resource


class Queue(BaseQueue):
    """A queue, from `Client.queue`."""

    def put(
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
            return _put.publish_blocking(self._brokers, arguments, idempotency_key is not None)
        naming = Naming(name, if_pending, cron, time_zone, every)
        arguments = _named.encode(self.name, topic, value, key, headers, partition, idempotency_key, delay, deliver_at, naming)
        return block_on(_named.publish(self._brokers, arguments))

    def cancel(self, handle: str | None = None, *, name: str | None = None, key: Data | None = None) -> bool:
        """Cancels a delayed put by the `handle` of its receipt, or by its `name` and `key`. Returns whether it was pending.

        Cancel a schedule by its name, because its handle changes with each occurrence.
        """
        return block_on(_cancel.cancel(self._brokers, self.name, handle, name, key))

    def job_status(self, job_id: str | None, subscriber: str | None = None) -> JobStatus:
        """Asks what has become of a message for a subscriber, by the `job_id` of its receipt. The `produce` grant is enough.

        Without a subscriber, it reports the one that has made the least progress with the message. It raises the errors of `Tasks.status`.
        """
        return block_on(_job_status.fetch(self._brokers, _job_status.encode(self.name, job_id, subscriber)))

    def explain(self, partition: int | str | Receipt, id: MessageId | None = None) -> Explanation:
        """Asks what has happened to a message, for each subscriber by name. It needs the `monitor` grant.

        Instead of a partition and an id, it takes the receipt of any put, or the handle of a delayed one.

        The result's own `state` is only about storage. To learn whether the message was consumed, read `outcome`, or call `job_status`.
        """
        return block_on(_explain.explain(self._brokers, self.name, partition, id))

    def producer(self, *, retry_for: float = 60.0, buffer_bytes: int = 32 << 20) -> Producer:
        """Opens a producer that batches messages, and retries them without duplicates and in order.

        A message fails if it is not stored within `retry_for` seconds, at most 300. `send` waits while `buffer_bytes` are unacknowledged.
        """
        return _open(Producer(self, retry_for=retry_for, buffer_bytes=buffer_bytes))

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
    ) -> Subscriber:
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
        return _open(subscriber)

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
    ) -> Subscriber:
        """Like `subscribe`, but `listener` gets a list of messages of one partition.

        Returning consumes them all. Raising `FailedAt` consumes those before its index, and any other exception consumes none.
        A bare `Reject` of several messages counts as an ordinary failure, so wrap it in `FailedAt` to name the message.
        """
        subscriber = Subscriber(self, name, listener, topics, partitions, start, concurrency, drain_timeout, options, topic_prefixes, match)
        subscriber._is_batch = True
        return _open(subscriber)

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
    ) -> Puller:
        """Iterates over the messages after the checkpoints of the subscriber `name`, which is created at `start` if it is new.

        Only `commit` moves the checkpoints. With `idle_timeout`, the iteration ends once no message has come for that many seconds.
        Otherwise it waits for ever. Without `partitions`, it also reads those that are added to the queue later.

        Fetches and commits are retried for the client's `timeout`, and an offline partition does not hold up the others. Messages that are
        damaged on the broker's disk are skipped, and counted in the iterator's `damaged`.
        """
        puller = Puller(
            self, name, topics=topics, topic_prefixes=topic_prefixes, match=match, partitions=partitions, start=start, idle_timeout=idle_timeout
        )
        return _open(puller)

    def lag(self, subscriber: str) -> Lag:
        """Asks how far a subscriber is behind. An unknown name raises a `BrokerError` with the code `NOT_FOUND`."""
        return block_on(self._lag(subscriber))


class Client(BaseClient, _Closing):
    """The connections to a cluster, from `connect`. It is thread-safe, reconnects by itself and survives `fork`.

    `Client(...)` takes the arguments of `connect`, and connects on first use. Closing it drains its subscribers, and then flushes its
    producers.
    """

    def queue(self, name: str) -> Queue:
        """Returns the queue with this name. It makes no call, so a missing queue is reported by its first use."""
        return Queue(self, name)

    def ensure_queue(self, name: str, *, partitions: int, ttl: float | timedelta | None = None) -> Queue:
        """Creates the queue if it is missing. By default it keeps a message for 7 days, and until every subscriber has finished it.

        With `ttl`, it keeps messages for that many seconds. An existing queue gets a longer TTL too, unless an operator has set its own.

        It needs the `admin` grant only if it has to create the queue.
        """
        block_on(self._ensure_queue(name, partitions, ttl))
        return Queue(self, name)

    def run(self) -> None:
        """Waits until all subscribers have stopped. `stop` drains them together, and so do SIGINT and SIGTERM on the main thread.

        It also calls the signal handler that the application had installed. A second signal has its usual effect, unless it comes within a
        second of the first.

        If a subscriber dies of an internal error, this drains the others and raises its `Error`.
        """
        with stopping(self.stop):
            block_on(self._run(), CHECK_SECONDS)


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
) -> Client:
    """Connects to the first broker of `url`, `[hqueue://]HOST:PORT[,HOST:PORT]`, that answers.

    Omitted arguments come from HQUEUE_CONNECT, HQUEUE_TLS, HQUEUE_TLS_CA, HQUEUE_TLS_CERT, HQUEUE_TLS_KEY, and HQUEUE_TOKEN_FILE or
    HQUEUE_TOKEN. The arguments for TLS and the token correspond to the flags of the command line, and `tls` can also be an `ssl.SSLContext`.

    `timeout` limits the seconds that a call waits for its reply, and for which it is retried if that is safe. `connect_timeout` limits the
    seconds for opening a connection.

    `max_concurrency` limits the listener threads of all subscribers together. Set it if you have hundreds of subscribers, and make it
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
    return _open(client)
