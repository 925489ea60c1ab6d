"""`manage.py hqueue_worker`."""

import importlib
from argparse import ArgumentParser
from typing import Any

from django import db
from django.core.management.base import BaseCommand, CommandError
from django.utils.module_loading import autodiscover_modules

from hqueue_sdk import Error
from hqueue_sdk._policy import Policy
from hqueue_sdk.django._framework import tasks
from hqueue_sdk.django._listener import Listener
from hqueue_sdk.django._lookup import loaded_topics, task_defined
from hqueue_sdk.django.backend import HQueueBackend
from hqueue_sdk.tasks._worker import Subscription, Worker


class Command(BaseCommand):  # type: ignore[misc]
    help = "Runs the tasks of an HQueue backend until SIGINT or SIGTERM."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--backend", default=tasks.DEFAULT_TASK_BACKEND_ALIAS, help="The alias in TASKS. Default: %(default)s.")
        parser.add_argument("--queue", action="append", dest="queues", metavar="NAME", help="Can be repeated. Default: all of QUEUES.")
        parser.add_argument("--concurrency", type=int, metavar="N", help="Run this many jobs of each queue at a time. Default: 16.")
        parser.add_argument(
            "--drain-timeout",
            type=float,
            default=30.0,
            metavar="SECONDS",
            help="After a signal, wait this long for the running jobs. Default: %(default)g.",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        backend = _backend(options["backend"])
        queues = _queues(backend, options["queues"])
        autodiscover_modules("tasks")
        for module in backend._settings.imports:
            importlib.import_module(module)
        # Jobs run on other threads, so a connection that an import has opened would stay idle.
        db.connections.close_all()
        worker = Worker()
        policies = _policies(backend)

        def add_task(topic: str, **_: Any) -> None:
            if topic not in policies:
                policies[topic] = Policy()
                worker.follow_tasks()

        task_defined.connect(add_task)
        try:
            worker.run([self._subscription(backend, name, policies, options) for name in queues])
        except (Error, TypeError, ValueError) as error:
            raise CommandError(str(error)) from error
        finally:
            task_defined.disconnect(add_task)

    def _subscription(self, backend: HQueueBackend, queue_name: str, policies: dict[str, Policy], options: dict[str, Any]) -> Subscription:
        sender = backend._settings.sender(queue_name)

        def announce() -> None:
            if options["verbosity"]:
                self.stdout.write(f"Running the tasks of queue {sender.name}")
                self.stdout.flush()

        return Subscription(
            sender=sender,
            listener=Listener(backend, queue_name),
            tasks=policies,
            concurrency=options["concurrency"],
            drain_timeout=options["drain_timeout"],
            options=backend._settings.subscription,
            on_attached=announce,
        )


def _backend(alias: str) -> HQueueBackend:
    if alias not in tasks.task_backends:
        raise CommandError(f"TASKS has no backend {alias!r}")
    backend = tasks.task_backends[alias]
    if not isinstance(backend, HQueueBackend):
        raise CommandError(f"TASKS[{alias!r}] must have the BACKEND hqueue_sdk.django.backend.HQueueBackend")
    return backend


def _policies(backend: HQueueBackend) -> dict[str, Policy]:
    """Every queue gets the same list, because `using` can put a job into any of them."""
    policies = dict.fromkeys(loaded_topics(), Policy())
    if unknown := backend._settings.policies.keys() - policies.keys():
        names = ", ".join(sorted(unknown))
        raise CommandError(f"TASKS[{backend.alias!r}] has policies for unknown tasks: {names}. Correct the path, or add the module to 'imports'")
    return {**policies, **backend._settings.policies}


def _queues(backend: HQueueBackend, wanted: list[str] | None) -> list[str]:
    """An empty QUEUES allows any name."""
    queues = set(wanted or backend.queues)
    if not queues:
        raise CommandError("QUEUES is empty, so name the queues with --queue")
    if backend.queues and (unknown := queues - backend.queues):
        raise CommandError(f"not in the QUEUES of TASKS[{backend.alias!r}]: {', '.join(sorted(unknown))}")
    return sorted(queues)
