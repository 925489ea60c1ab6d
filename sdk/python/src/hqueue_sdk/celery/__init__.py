"""Importing this module lets Celery use a broker URL of the form `hqueue://HOST:PORT[,HOST:PORT]`.

docs/celery.md shows how to switch, and lists the main differences from other brokers. The `celery` command finds the transport without
the import. For an application on another broker, that command does not load the SDK.

## Settings

These keys go in `broker_transport_options`, or in the query of the URL, which takes precedence:

- `tls`, `tls_ca`, `tls_cert`, `tls_key` and `token_file`: as in `hqueue_sdk.connect`. By default, they come from the `HQUEUE_` variables.
- `queue_prefix`: goes before each queue's name, which separates applications that share brokers. By default, there is none.
- `partitions` and `ttl`: as for `hqueue_sdk.tasks.Tasks`, by default 4 and 7 days. `ttl` is in seconds.
- `retry_for`: the seconds for which a task or a connected client retries a send, by default 30 and at most 60. Celery's own retries
  follow, which can store a task twice, and then `OperationalError`. A process that has never connected raises after about a second.

## Queues and storage

Each Celery queue becomes a queue with the subscriber `celery`, whose options you can change. Special characters in its name are escaped,
so `a:b` becomes `a_3ab`. Commands, replies and events use the queue `celery.control`, with one partition and a TTL of 3 hours.

A task stays on disk until the TTL has passed. Allow about 1.3 KB for each, plus 4/3 of its arguments and up to 2 KB for Celery's preview
of them. Arguments are stored as Base64 in a message of at most 4 MiB, which is why they can take about 3.1 MB.

Once a worker has created the subscriber, a task that is unfinished after nine tenths of the TTL becomes a dead letter. Until then,
a queue that Celery has created keeps every task.

Each revoked id is kept for 366 days. Only a passive `queue_declare` returns a queue's size, which includes unacknowledged tasks, but no
delayed ones.

## Order, prefetch and delays

A retry is a new message, which is why it runs after the later tasks of its key.

Celery ignores `--disable-prefetch` except with Redis. Use `task_acks_late` and a prefetch multiplier of 1 instead.

Celery turns a `countdown` into a time, so after the broker's clock jumps, both `countdown` and `eta` behave like `--deliver-at`. A worker
defers a task that arrives more than a second early by its own clock, and `hqueue jobs celery celery` then lists it.

## When a task runs again

A broker's crash repeats no acknowledged task, with or without `task_acks_late`, if the workers stay up and reconnect in time. However, if
the broker crashes while its disk is full, tasks that have finished in that time can run again.

Without `task_acks_late` or a key, a task can still run twice if its worker is killed just as it starts, before the acknowledgement has been sent.

`redelivered` is true if the task may have run before, as when its worker has died. After a broker's crash, it is true for the whole
backlog, because the broker cannot know whether a worker that never reported had started one of those tasks.
`worker_deduplicate_successful_tasks` then skips a task whose id has already succeeded.

If a queue or the disk is full, a running task waits until it can send, as it must for a retry. Other senders get `OperationalError`.

## Tasks whose outcome is unknown

The broker counts these tasks as finished, with the state `unknown` and the reason `acknowledged`:

- A task that is revoked, expires, raises `Ignore`, replaces itself, or is retried without an exception.
- A task in a batch of celery-batches, whether that returns or raises.
- A task without `task_acks_late` or a key, as soon as it starts.

A task that fails just as its broker crashes or its connection breaks can show as `acknowledged` too, but never as `succeeded`.
"""

from . import _install
from ._loader import Loader

__all__ = ["Loader"]

_install.register_transport()
