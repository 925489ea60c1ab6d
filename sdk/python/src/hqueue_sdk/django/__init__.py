"""A backend for Django's Tasks framework, and the command `hqueue_worker`. docs/django.md shows how to set them up.

## Options

These are the keys of the backend's `OPTIONS` in the setting `TASKS`. A task is named by its module path, such as `shop.tasks.clean_up`.

- `connect`: a dict of the arguments of `hqueue_sdk.connect`, such as `{"url": "hqueue://broker:9190"}`. By default, they come from
  `HQUEUE_CONNECT` and the other variables.
- `queue_prefix`: goes before each `queue_name` to give the name of the queue on the broker. By default, there is none.
- `partitions`, `ttl`, `retry_for` and `context_per_thread`: as for `hqueue_sdk.tasks.Tasks`.
- `around` and `set_headers`: the hooks of `hqueue_sdk.tasks.Tasks`, as functions or their module paths.
- `subscription`: a dict of the subscriber's options, such as `{"max-attempts": 5}`.
- `policies`: a dict from a task to its policy, such as `{"attempts": 3, "timeout": 60}`. `hqueue_sdk.tasks.Tasks.task` describes the keys,
  which include `missed` and `slots`. A task's slots are in addition to `--concurrency`, and serve all queues of a worker process together.
  The worker does not start if a path is not one of its tasks.
- `schedules`: a dict from a task to its schedule, such as `{"cron": "0 3 * * *", "time_zone": "Europe/Berlin"}` or `{"every": 600}`.
  The task gets no arguments. The workers of its `queue_name` declare the schedule.
- `imports`: a list of further modules that define tasks.
- `outbox`: the alias of a PostgreSQL database, through whose outbox jobs are enqueued in the current transaction.

## Enqueueing

`enqueue` raises `TypeError` if the arguments do not fit the function, or contain NaN or an infinity. Decorators below `@task` follow the
rules in `hqueue_sdk.tasks`. `aenqueue` holds no thread while it waits for the broker. With `outbox`, it uses Django's database thread.

`run_after` makes a delayed put. A job's topic is the task's module path, and its value has the arguments by name, so `hqueue put` can
enqueue a task too, also on a schedule. The result's id starts with `hq-any-`, has 39 characters, and is in the job's header `django-task-id`.

## The worker

`manage.py hqueue_worker` waits for the broker, creates missing queues, and prints its queues and tasks. `--backend ALIAS` selects an entry
in `TASKS`, and `--queue NAME` some of its queues. `hqueue_sdk.tasks` describes how it supervises its children.

Django runs the settings and `AppConfig.ready` before the command replaces itself with the supervisor, which frees their ports. Each child
then runs them again. If the application installs a handler for a signal such as SIGTERM or SIGUSR1, the supervisor passes that signal on.
A SIGHUP that the application handles does not stop the worker.

With `--in-process`, through `call_command` and on Windows, jobs run in the command's own process. Nothing replaces that process, so
`--processes`, `--max-jobs` and `--health-file` are refused.

The worker runs only Django tasks, and never imports a module because a message names it. When it starts, it imports the `tasks` module of
each installed application, and the modules in `imports`. It also runs this backend's tasks in a module that the application imports later.
A job for anything else waits for a worker that has its task.

Before and after each job, the worker closes database connections that are broken or older than `CONN_MAX_AGE`. It also tests a persistent
connection before the job, so a database that has restarted between two jobs costs no attempt.

An error in a receiver of `task_started` or `task_finished`, or in the cleanup after a job, is logged and does not change the job's outcome.
After `Busy`, `task_finished` has the status `READY`.

## A task's context

`context.attempt` counts the retries. `hqueue_sdk.tasks.current_message().may_have_run` also covers repeats that count as no attempt, and
that message's `is_last_attempt` says whether a failure of this run is final.

`context.task_result.id` is the id that `enqueue` returned. The result has the arguments by name in `kwargs`, unless a decorator needs their
positions. It has no errors of earlier attempts.
"""

# This module imports nothing from Django, which loads it before the task framework is ready.
from ._key import key
from ._status import acancel_job, astatus, cancel_job, job_id, status
from ._unique import unique

__all__ = ["acancel_job", "astatus", "cancel_job", "job_id", "key", "status", "unique"]
