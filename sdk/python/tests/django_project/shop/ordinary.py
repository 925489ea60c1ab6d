import functools

from django.dispatch import receiver

from .framework import signals, task
from .tasks import note


def with_prefix(function):
    @functools.wraps(function)
    def wrapper(context, *args):
        return function(context, "decorated", *args)

    return wrapper


@task(takes_context=True)
@with_prefix
def decorated(context, prefix, counts):
    note(f"{prefix} {counts} {context.attempt}")


@task(queue_name="mail")
def yearly():
    pass


@receiver(signals.task_finished)
def fail_after_the_job(task_result, **_):
    if task_result.task.name == "decorated":
        raise SystemExit
