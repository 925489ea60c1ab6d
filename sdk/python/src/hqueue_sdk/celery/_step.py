"""Runs in a Celery worker after each connect, before it consumes tasks."""

import functools
from typing import Any

from celery import VERSION, bootsteps
from celery.exceptions import ImproperlyConfigured
from celery.signals import task_received, worker_shutting_down
from kombu.utils.compat import detect_environment

from .._registration import MAX_CONNECTIONS
from ._channel import Channel
from ._errors import translated
from ._gate import Gate
from ._install import SCHEME
from ._revocations import Revocations
from ._unsettled import SWEEP_SECONDS


def _pool_size(pool: Any) -> int:
    """Before Celery 5.7, `num_processes` counts only the greenlets that are running."""
    size: int = pool._pool.size if pool.is_green and VERSION < (5, 7) else pool.num_processes
    return size


def _slots(consumer: Any) -> int:
    """Each slot can need a thread, so only the pool's own size takes them beyond one subscriber's limit."""
    autoscaler = getattr(consumer.controller, "autoscaler", None)
    size: int = autoscaler.max_concurrency if autoscaler else _pool_size(consumer.pool)
    prefetch: int = max(size, 1) * consumer.prefetch_multiplier
    return max(size, min(prefetch or MAX_CONNECTIONS, MAX_CONNECTIONS))


def _note_request(sender: Any, request: Any, **_: object) -> None:
    channel = request.message.channel
    tag = request.message.delivery_tag
    if isinstance(channel, Channel):
        channel.unsettled.add(tag, request)
        if job := channel.unsettled.jobs.get(tag):
            Gate(request, sender, job, functools.partial(channel.give_back, tag)).install()


def _wake_for_acknowledgements(consumer: Any) -> None:
    """Before 5.7, the acknowledgement of a thread or greenlet can wait for seconds until Celery's loop wakes, and keeps its slot meanwhile."""
    inbox = consumer.connection.transport.inbox

    def call_soon(*args: object, **kwargs: object) -> object:
        promise = type(consumer).call_soon(consumer, *args, **kwargs)
        inbox.interrupt()
        return promise

    consumer.call_soon = call_soon


def _keep_sent_tasks(pool: Any) -> None:
    """When the prefork pool stops, it forgets each task that its process has not confirmed yet.

    The process runs that task anyway. Nothing would acknowledge it, so it would run again on another worker.
    """
    processes = pool._pool

    def flush() -> None:
        sent = {number: job for number, job in processes._cache.items() if job._write_to and job._write_to._is_alive()}
        processes.flush()
        processes._cache.update(sent)

    pool.flush = flush


class HQueue(bootsteps.StartStopStep):  # type: ignore[misc]
    requires = ("celery.worker.consumer.tasks:Tasks",)
    _sweeps: Any = None
    _channel: Channel | None = None

    def include_if(self, consumer: Any) -> bool:
        is_used: bool = consumer.conninfo.transport.driver_type == SCHEME
        if is_used and detect_environment() == "eventlet":
            raise ImproperlyConfigured("HQueue does not support eventlet: use the pool gevent")
        if is_used:
            worker_shutting_down.connect(self._detach)
        return is_used

    def _detach(self, **_: object) -> None:
        """Runs in Celery's signal handler. Celery itself cancels seconds later, when a broker that is stopping too has closed the stream."""
        if self._channel is not None:
            self._channel.cancel_all()

    @translated()
    def start(self, consumer: Any) -> None:
        channel = consumer.task_consumer.channel
        self._channel = channel
        channel.tasks = consumer.app.tasks
        channel.worker_slots = lambda: _slots(consumer)
        channel.basic_qos()
        if VERSION < (5, 7):
            _wake_for_acknowledgements(consumer)
        if consumer.pool.uses_semaphore and consumer.hub is not None:
            _keep_sent_tasks(consumer.pool)
        task_received.connect(_note_request)
        self._sweeps = consumer.timer.call_repeatedly(SWEEP_SECONDS, channel.unsettled.sweep)
        if consumer.app.conf.worker_enable_remote_control:
            control = consumer.connection.transport.cluster.control
            channel.tombstones = control.queue
            revocations = Revocations(control, consumer.app.control.mailbox, channel)
            # The worker may start to listen for commands only after this step, and must miss none in between.
            control.on_listening = revocations.catch_up
            revocations.catch_up()

    def stop(self, consumer: Any) -> None:
        if self._sweeps is not None:
            self._sweeps.cancel()

    def shutdown(self, consumer: Any) -> None:
        """Runs after the pool has stopped. Celery 5.3 would drop the acknowledgements of its last greenlets, and their tasks would run again."""
        consumer.perform_pending_operations()
