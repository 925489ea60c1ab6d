"""AMQP's operations, as kombu calls them. This bypasses kombu's record of deliveries, which would put copies of them at shutdown."""

import functools
import uuid
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from amqp.exceptions import NotFound
from amqp.protocol import queue_declare_ok_t
from celery.exceptions import ImproperlyConfigured
from kombu.transport import virtual

from .._blocking import Queue
from .._errors import Busy, Reject
from .._registration import MAX_CONNECTIONS
from .._runtime import block_on, call_soon
from .._scheduler import Scheduler
from . import _apps, _backlog, _envelope, _space, _tombstones, _warnings
from ._consumer import Consumer
from ._control import carries_commands
from ._errors import translated
from ._follower import Follower, Mailbox
from ._unsettled import Unsettled

if TYPE_CHECKING:
    from ._transport import Transport


class Requeued(Exception):
    """Unlike `Busy`, this uses an attempt, so a task that always kills its process becomes a dead letter."""


class Channel(virtual.Channel):  # type: ignore[misc]
    do_restore = False
    from_transport_options = ()

    def __init__(self, connection: Transport, **kwargs: object) -> None:
        super().__init__(connection, **kwargs)
        self.tasks: Mapping[str, Any] | None = None
        """The tasks by name, if this is a worker's channel for them."""
        self.worker_slots: Callable[[], int] | None = None
        self.tombstones: Queue | None = None
        """The control queue, if the worker obeys revocations."""
        self.unsettled = Unsettled()
        self._transport = connection
        self._cluster = connection.cluster
        self._slots = MAX_CONNECTIONS
        self._scheduler: Scheduler | None = None
        """Shares the slots among the queues."""
        self._by_tag: dict[str, Consumer | Follower] = {}
        self._unfinished: list[Consumer] = []
        """Includes the cancelled consumers that still hold tasks."""
        self._routed_exchanges: set[str] = set()

    def exchange_declare(self, exchange: str = "", type: str = "direct", *args: object, **kwargs: object) -> None:
        if self._transport.is_control(exchange):
            return
        if type and type not in ("direct", "topic"):
            raise ImproperlyConfigured(f"HQueue does not support the {type} exchange {exchange!r}: use a direct or topic exchange")
        super().exchange_declare(exchange, type, *args, **kwargs)

    @translated()
    def queue_declare(self, queue: str = "", passive: bool = False, *_: object, **__: object) -> Any:
        """A queue is created by its first use. Only a passive declaration counts, which needs a grant that producers may lack."""
        if not passive:
            return queue_declare_ok_t(queue or f"amq.gen-{uuid.uuid4()}", None, None)
        backlog = block_on(_backlog.count(self._cluster.sender(queue).queue))
        if backlog is None:
            raise NotFound(f"NOT_FOUND - no queue {queue!r}")
        return queue_declare_ok_t(queue, backlog.due, None)

    @translated()
    def queue_bind(self, queue: str, exchange: str = "", routing_key: str = "", *args: object, **kwargs: object) -> None:
        if not self._transport.is_control(exchange):
            super().queue_bind(queue, exchange, routing_key, *args, **kwargs)
            return
        control = self._cluster.control
        mailboxes = self._transport.mailboxes
        if queue not in mailboxes:
            end = block_on(control.fetch(exchange, "latest"))
            mailboxes[queue] = Mailbox(exchange, end.messages[0].id if end.messages else end.next.public())
        mailboxes[queue].patterns.add(self.exchange_types["topic"].key_to_pattern(routing_key))
        if carries_commands(exchange):
            control.on_listening()

    @translated()
    def queue_purge(self, queue: str, **_: object) -> int:
        return block_on(_backlog.purge(self._cluster.sender(queue).queue))

    def queue_delete(self, queue: str, *_: object, **__: object) -> None:
        if self._transport.mailboxes.pop(queue, None) is None:
            raise NotImplementedError("HQueue's transport does not delete queues: use `hqueue drop`")

    @translated()
    def basic_publish(self, message: _envelope.Envelope, exchange: str, routing_key: str, **_: object) -> None:
        self._inplace_augment_message(message, exchange, routing_key)
        if self._transport.is_control(exchange):
            command = _envelope.own_command(message) if carries_commands(exchange) else {}
            if command.get("method") == "scheduled":
                raise NotImplementedError("with HQueue, scheduled tasks wait in the broker: use `hqueue delayed list QUEUE`")
            self._cluster.control.send(exchange, routing_key, _envelope.encode(message))
            if task_ids := _envelope.revoked_by(command):
                block_on(_tombstones.store(self._cluster.control.queue, task_ids))
            return
        if message["properties"].get("priority"):
            _warnings.once("HQueue ignores the priorities of tasks: give urgent tasks their own queue")
        job = _envelope.job(message)
        for queue in self._route(exchange, routing_key):
            _space.put(self._cluster.sender(queue), job)

    def _route(self, exchange: str, routing_key: str) -> list[str]:
        """The broker stores no bindings, and Celery declares only one queue with each task. The others come from `task_queues`."""
        if exchange and exchange not in self._routed_exchanges:
            for app in _apps.using(self._cluster.settings):
                for queue in _apps.queues_bound_to(app, exchange):
                    queue(self).declare()
            self._routed_exchanges.add(exchange)
        queues = [queue for queue in self._lookup(exchange, routing_key) if queue]
        if not queues:
            raise ImproperlyConfigured(f"task_queues binds no queue to exchange {exchange!r} with routing key {routing_key!r}")
        return queues

    @translated()
    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        """A worker's slots follow its pool. Celery's count also rises for each task with an `eta`, and falls after a reconnect."""
        slots = self.worker_slots() if self.worker_slots else min(prefetch_count or MAX_CONNECTIONS, MAX_CONNECTIONS)
        before, self._slots = self._slots, slots
        if self._scheduler is not None and slots != before:
            call_soon(functools.partial(self._scheduler.resize, slots))
            for consumer in list(self._by_tag.values()):
                if isinstance(consumer, Consumer):
                    consumer.grow(self._scheduler, slots)

    @translated()
    def basic_consume(self, queue: str, no_ack: bool, callback: Callable[[Any], object], consumer_tag: str, **_: object) -> None:
        inbox = self._transport.inbox
        if mailbox := self._transport.mailboxes.get(queue):
            self._by_tag[consumer_tag] = Follower(self._cluster.control, mailbox, inbox, self, callback)
            return
        scheduler = self._scheduler or Scheduler(self._slots)
        self._scheduler = scheduler
        consumer = Consumer(inbox, self, callback, no_ack, self.tasks)
        # With gevent, a task can be acknowledged before the attach returns.
        self._unfinished = [*(each for each in self._unfinished if not each.is_finished), consumer]
        self._cluster.sender(queue).with_queue(lambda jobs: consumer.attach(jobs, scheduler, self._slots))
        self._by_tag[consumer_tag] = consumer

    def basic_get(self, *_: object, **__: object) -> None:
        raise NotImplementedError("HQueue's transport does not support basic_get: use a consumer")

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        self.settle(delivery_tag, self.unsettled.failures.get(delivery_tag))

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        failure = self.unsettled.failures.get(delivery_tag)
        cause = f": {failure}" if failure else ""
        error = Requeued(f"Celery has requeued the task{cause}") if requeue else Reject(f"Celery has rejected the task{cause}")
        self.settle(delivery_tag, error)

    def give_back(self, tag: str) -> None:
        self.settle(tag, Busy("the task was given up before it started", retry_after=0))

    def settle(self, tag: str, failure: Exception | None) -> None:
        has_succeeded = tag in self.unsettled.successes
        self.unsettled.remove(tag)
        for consumer in self._unfinished:
            consumer.settle(tag, failure, has_succeeded)

    def basic_cancel(self, consumer_tag: str) -> None:
        if consumer := self._by_tag.pop(consumer_tag, None):
            consumer.cancel()

    def cancel_all(self) -> None:
        for tag in list(self._by_tag):
            self.basic_cancel(tag)

    def close(self) -> None:
        if not self.closed and not self._transport.is_inherited:
            self.cancel_all()
            for consumer in self._unfinished:
                consumer.close()
            if self._scheduler is not None:
                self._scheduler.close()
        super().close()
