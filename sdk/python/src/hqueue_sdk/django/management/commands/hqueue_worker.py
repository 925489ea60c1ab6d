"""`manage.py hqueue_worker`."""

import contextlib
import importlib
import os
from argparse import ArgumentParser
from collections.abc import Iterator
from typing import Any

from django import db
from django.core.management.base import BaseCommand, CommandError
from django.utils.module_loading import autodiscover_modules

from hqueue_sdk import Error
from hqueue_sdk._policy import Policy
from hqueue_sdk._signals import handled_by_application
from hqueue_sdk.django._framework import tasks
from hqueue_sdk.django._listener import Listener, new_context
from hqueue_sdk.django._lookup import arguments_of, find_task, loaded_topics, task_defined
from hqueue_sdk.django.backend import HQueueBackend
from hqueue_sdk.tasks import _logs, _schedules
from hqueue_sdk.tasks._channel import CANNOT_RUN, Channel, Note
from hqueue_sdk.tasks._child import Child
from hqueue_sdk.tasks._flags import add_flags
from hqueue_sdk.tasks._launch import become_supervisor
from hqueue_sdk.tasks._worker import Subscription, Worker


class Command(BaseCommand):  # type: ignore[misc]
    help = "Runs the tasks of an HQueue backend until SIGINT, SIGTERM or SIGHUP."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--backend", default=tasks.DEFAULT_TASK_BACKEND_ALIAS, help="The alias in TASKS. Default: %(default)s.")
        parser.add_argument("--queue", action="append", dest="queues", metavar="NAME", help="Can be repeated. Default: all of QUEUES.")
        parser.add_argument("--in-process", action="store_true", help="Run the jobs in this process, without a supervisor.")
        add_flags(parser, "Run this many jobs of each queue at a time in each process. Default: 16.")

    def handle(self, *args: Any, **options: Any) -> None:
        backend = _backend(options["backend"])
        queues = _queues(backend, options["queues"])
        self._is_quiet = not options["verbosity"]
        channel = Channel.inherited()
        if channel is None:
            # A child repeats the command line, which after `call_command` is that of some other program.
            if self._called_from_command_line and os.name == "posix" and not options["in_process"]:
                db.connections.close_all()
                become_supervisor(options, is_quiet=self._is_quiet)
            if options["processes"] or options["max_jobs"] or options["health_file"]:
                flags = "--health-file, --processes and --max-jobs"
                raise CommandError(f"{flags} work only from the command line of a POSIX system, and without --in-process")
        autodiscover_modules("tasks")
        for module in backend._settings.imports:
            importlib.import_module(module)
        # Jobs run on other threads, so a connection that an import has opened would stay idle.
        db.connections.close_all()
        policies = _policies(backend)
        _check_schedules(backend)
        _logs.configure(options["log_level"], options["log_jobs"])
        worker = Worker()
        subscriptions = [_subscription(worker, backend, name, policies, options) for name in queues]
        if options["log_jobs"]:
            subscriptions = [each.logging_jobs() for each in subscriptions]
        with _following_imports(worker, policies):
            self._work(worker, subscriptions, channel, options["max_jobs"])

    def _work(self, worker: Worker, subscriptions: list[Subscription], channel: Channel | None, max_jobs: int | None) -> None:
        try:
            if channel is None:
                worker.run([each.announcing(self._announce) for each in subscriptions])
            else:
                channel.send(Note.HANDLES, " ".join(map(str, handled_by_application())))
                Child(channel, worker, max_jobs).run(subscriptions)
        except (Error, TypeError, ValueError) as error:
            raise CommandError(str(error), returncode=1 if channel is None else CANNOT_RUN) from error

    def _announce(self, text: str) -> None:
        if not self._is_quiet:
            self.stdout.write(text)
            self.stdout.flush()


@contextlib.contextmanager
def _following_imports(worker: Worker, policies: dict[str, Policy]) -> Iterator[None]:
    def add_task(topic: str, **_: Any) -> None:
        if topic not in policies:
            policies[topic] = Policy()
            worker.follow_tasks()

    task_defined.connect(add_task)
    try:
        yield
    finally:
        task_defined.disconnect(add_task)


def _subscription(worker: Worker, backend: HQueueBackend, queue: str, policies: dict[str, Policy], options: dict[str, Any]) -> Subscription:
    sender = backend._settings.sender(queue)
    schedules = {topic: request for topic, request in backend._settings.schedules.items() if find_task(topic).queue_name == queue}
    declarations = _schedules.Declarations(worker, sender, schedules)

    def update_schedules() -> None:
        declarations.declare()
        _schedules.report_stale(worker, sender, policies, policies.keys() - schedules.keys())

    return Subscription(
        sender=sender,
        listener=Listener(backend, queue),
        tasks=policies,
        scheduled_tasks=schedules,
        concurrency=options["concurrency"],
        drain_timeout=options["drain_timeout"],
        options=backend._settings.subscription,
        new_context=new_context,
        context_per_thread=backend._settings.context_per_thread,
        on_attached=update_schedules,
        refresh=declarations.restore,
        refresh_seconds=declarations.restore_seconds,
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
    if unknown := {*backend._settings.policies, *backend._settings.schedules} - policies.keys():
        problem = f"TASKS[{backend.alias!r}] has policies or schedules for unknown tasks: {', '.join(sorted(unknown))}"
        raise CommandError(f"{problem}. Correct the path, or add the module to 'imports'")
    return {**policies, **backend._settings.policies}


def _check_schedules(backend: HQueueBackend) -> None:
    for topic in backend._settings.schedules:
        task = find_task(topic)
        if backend.queues and task.queue_name not in backend.queues:
            raise CommandError(f"TASKS[{backend.alias!r}] has a schedule for {topic}, but not its queue {task.queue_name!r}")
        try:
            arguments_of(task).encode((), {})
        except TypeError as error:
            raise CommandError(f"a schedule passes no arguments: {error}") from None


def _queues(backend: HQueueBackend, wanted: list[str] | None) -> list[str]:
    """An empty QUEUES allows any name."""
    queues = set(wanted or backend.queues)
    if not queues:
        raise CommandError("QUEUES is empty, so name the queues with --queue")
    if backend.queues and (unknown := queues - backend.queues):
        raise CommandError(f"not in the QUEUES of TASKS[{backend.alias!r}]: {', '.join(sorted(unknown))}")
    return sorted(queues)
