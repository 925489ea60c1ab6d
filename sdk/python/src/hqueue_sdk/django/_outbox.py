"""Enqueues a job in the application's database transaction. docs/outbox.md describes the function that this calls."""

import json
import time

from django.db import connections

from ..tasks._request import Request

_PUT = "SELECT hqueue_outbox.put(%s::text, %s::text, %s::text, key => %s::text, headers => %s::jsonb, delay => make_interval(secs => %s))"


def put(database: str, queue: str, request: Request) -> None:
    request.check()
    delay = None if request.deliver_at is None else request.deliver_at.timestamp() - time.time()
    with connections[database].cursor() as cursor:
        cursor.execute(_PUT, [queue, request.task, request.value.decode(), request.key, json.dumps(request.headers), delay])
