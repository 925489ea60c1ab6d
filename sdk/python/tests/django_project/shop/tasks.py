from importlib import import_module

from asgiref.sync import sync_to_async
from django.db import connection
from django.dispatch import receiver

from hqueue_sdk.django import job_id
from hqueue_sdk.tasks import current_message

from .framework import signals, task


def note(text):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO notes VALUES (%s)", [text])


@task
def write(*words, separator=" "):
    note(separator.join(words))


@task(queue_name="mail")
async def write_async(text):
    await sync_to_async(note)(text)


@task(takes_context=True)
def retried(context, text):
    if not current_message().is_last_attempt:
        raise RuntimeError("not yet")
    note(f"{text} {context.attempt} {context.task_result.id} {job_id(context.task_result)}")


@task
def load():
    import_module("shop.late").late.enqueue()


@receiver([signals.task_enqueued, signals.task_started, signals.task_finished])
def show(task_result, **_):
    errors = [each.exception_class.__name__ for each in task_result.errors]
    print(f"{task_result.task.name} {task_result.task.queue_name} {task_result.status} {errors}\n", end="", flush=True)
