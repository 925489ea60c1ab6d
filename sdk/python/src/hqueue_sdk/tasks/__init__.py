"""Background jobs as functions with JSON arguments. Start with `Tasks`. docs/job-rules.md has the rules that all SDKs share.

## Arguments

`enqueue` has the function's signature for type checkers. It raises `TypeError` at once if the arguments do not fit the function, or are
not among these:

- `None`, `bool`, `str`, `int`, a finite `float`, lists, and dicts with `str` keys. A tuple arrives as a list, and a subclass such as an
  `IntEnum` as its base type.
- `UUID`, `Decimal`, `datetime`, `date` and `time`, also at any depth of a list or dict. They travel as strings, and arrive with their
  type. A `datetime` keeps its UTC offset, but not the name of its zone.

A string, for example from another language, is also converted if its parameter has an annotation such as `UUID`, `date | None` or
`list[Decimal]`. A string of another form stays a string. Annotations may be deferred, and may use names that are imported only for type
checkers.

The job's header `python-arguments` carries the types and positions of the arguments. An argument that mixes these types, or one of them
with strings, uses the header `python-argument-paths`.

### Decorators

A decorator below `@tasks.task` can add, read or replace arguments. How it gets them depends on what the task's decorators do:

1. If they only call `function(*args, **kwargs)`, as Django's `transaction.atomic` does, they get all arguments by name, in `kwargs`.
   `enqueue` checks the call against the function.
2. If they also read, add or remove keywords, they get the same, unless the call does not fit the function. Then they get it as it was
   enqueued. `enqueue` checks the call against the outer decorator.
3. If any of them does something else with `args`, such as reading it or passing it to a helper, they all get the call as it was enqueued.
   That applies to tenacity, backoff, wrapt and `sentry_sdk.trace`. `enqueue` checks the call against the outer decorator.

Annotations do not convert the strings that are passed to a decorated task by position.

Positional arguments are stored under the function's parameter names if the call fits those. Otherwise they are stored as a list under `*`,
like the values of `*args`. If a decorator shifts the arguments, pass them by keyword to get the right names in a recording.

## Logs and Sentry

A worker logs an exception inside the job's context: the final one as an error, and earlier ones as warnings. Each line has the job's id.

If the application has loaded Sentry 2 or 3, each job has its own scope. A job that is rejected, or fails or times out at its last attempt,
gives one event with the tags `hqueue.task` and `hqueue.job_id`. Earlier attempts give none. The event for a timeout has no stack trace, and
nothing that the job has set. A failed job that `expires` or `missed` then skips gives an event too, with its last error and stack trace
as text.

Sentry's `ignore_logger` does not affect these events. To turn them off, set `HQUEUE_SENTRY_EVENTS=0`. The worker then no longer drops
the events that Sentry makes of Django's own log.

## The worker command

`python -m hqueue_sdk.tasks MODULE:OBJECT` runs jobs in child processes, and prints each queue with its tasks when it is ready.
docs/python-workers.md introduces it. The rules below also apply to Django's `hqueue_worker`.

The parent only supervises, and writes its own messages to standard error. It also reaps orphans, so it can be a container's first process.

- `--concurrency` does not include the tasks' own `slots`, which each child has in addition.
- `--log-level` is `debug`, `info`, `warning`, `error` or `critical`, and applies to the logger `hqueue_sdk`. If the application has not
  set up logging, it applies to all loggers, which then write to standard error.
- `--log-jobs` logs each run's task, outcome, duration, message id, attempt and job id to the logger `hqueue_sdk.jobs`, at the level `INFO`.
- `--health-file` is touched while a child takes jobs, and also while its slots are full of healthy jobs. The file is absent before that,
  and after the command has ended.

Signals within one second count as one, because a launcher such as `uv run` repeats them. At a later signal, or if the parent is killed,
the children end at once. A child whose job holds the GIL can outlive a killed parent by the subscriber's `worker-timeout`.

### Replacing a child

A child pauses when it has a hung job or reaches `--max-jobs`. If no replacement is ready within 30 seconds, or it fails to start, the
child logs a warning and takes jobs again. The retry of a hung job waits for another process, and keeps its attempts.

There are never more than twice `--processes` children. At that limit, the old child has to exit first. It does so as soon as a pause leaves
it without a running job, and works beyond `--max-jobs` until then.

- A child that dies, or calls `Tasks.stop`, is replaced after a second.
- If a child ends before it is ready, as after a failed import, or if the broker permanently rejects it, the command tries again at least
  every 30 seconds. If no other child is running, it exits with status 1 instead.
- A replacement is killed if it is not ready after 5 minutes, and after twice the longest start so far. Another one is then tried.
- If a thread or an `atexit` function keeps a child from exiting, the child is ended 20 seconds after its last job. That also applies when
  the command stops.
- If a hung async task blocks the event loop, the child's other async jobs are delivered again, without counting an attempt.
- If a job holds the GIL for longer than `worker-timeout`, the child prints its stacks, exits and is replaced. A child reads that option
  when it starts.

### Spares

A spare imports the application, waits, and attaches when a child reaches `--max-jobs` or has a hung job. It starts when the child's recent
pace would reach the limit within twice the time that the child took to start, or a minute at most. It counts towards the limit on children.

A spare exits if no child has seemed near `--max-jobs` for a minute, or if a child dies. One that is still importing 2 seconds after a stop
is killed. If a spare fails, an ordinary replacement starts at the limit. `--max-jobs 1` gets no spare. An application that opens a port
gets one only after a replacement has opened its own port beside the old child.

### Programs that jobs start

If a child ends with unfinished jobs, crashes or fails to start, the command kills its programs, including those that the application
started at import. It spares a program that a finished job has detached from the command's process group, as `subprocess.Popen` does with
`start_new_session=True`, together with the programs that this one starts.

A detached program is still killed if it started while another job was running that is unfinished or was given up. On Linux without gevent,
that does not apply to one which the finished job has started directly from its own thread, in a task that is not async.

After a crash, this needs Linux, and finds only the programs that have inherited the child's environment.

### Fixed ports and locks

An application that opens a fixed port at import, or on Linux takes a file lock, works with one process. The first replacement fails to
start. From then on, the old child exits first, as it does at the limit on children, and is killed if that takes 5 seconds. So the slots of
its hung jobs are not freed while a long job runs, and a replacement that cannot import the application ends the command.

The command also assumes a fixed port if its very first replacement fails for another reason. It cannot see other locks, such as a pid
file, so those prevent every replacement.
"""

from ._bulk import EnqueueManyError, FailedJob
from ._listener import current_message
from ._overview import JobCounts, ListedJob
from ._recording import Cancelled, Enqueued, Recording
from ._task import Enqueuer, PreparedJob, Task
from ._tasks import Tasks

__all__ = [
    "Cancelled",
    "EnqueueManyError",
    "Enqueued",
    "Enqueuer",
    "FailedJob",
    "JobCounts",
    "ListedJob",
    "PreparedJob",
    "Recording",
    "Task",
    "Tasks",
    "current_message",
]
