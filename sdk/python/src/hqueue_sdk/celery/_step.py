"""Runs in a Celery worker after each connect, before it consumes tasks."""

from typing import Any

from celery import bootsteps
from celery.exceptions import ImproperlyConfigured
from kombu.utils.compat import detect_environment

from ._errors import translated
from ._install import SCHEME
from ._revocations import Revocations


class HQueue(bootsteps.StartStopStep):  # type: ignore[misc]
    requires = ("celery.worker.consumer.tasks:Tasks",)

    def include_if(self, consumer: Any) -> bool:
        is_used: bool = consumer.conninfo.transport.driver_type == SCHEME
        if is_used and detect_environment() == "eventlet":
            raise ImproperlyConfigured("HQueue does not support eventlet: use the pool gevent")
        return is_used

    @translated()
    def start(self, consumer: Any) -> None:
        channel = consumer.task_consumer.channel
        channel.tasks = consumer.app.tasks
        # The count cannot change later, so it ignores Celery's temporary reduction after a reconnect.
        concurrency = consumer.controller.max_concurrency or consumer.controller.concurrency
        channel.basic_qos(prefetch_count=concurrency * consumer.prefetch_multiplier)
        if consumer.app.conf.worker_enable_remote_control:
            control = consumer.connection.transport.cluster.control
            revocations = Revocations(control, consumer.app.control.mailbox, channel)
            # The worker may start to listen for commands only after this step, and must miss none in between.
            control.on_listening = revocations.catch_up
            revocations.catch_up()
