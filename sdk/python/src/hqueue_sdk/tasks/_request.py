"""A job that is about to be enqueued."""

import inspect
import math
import os
import re
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from .. import _encode, _named, _put, _runtime
from .._message import Data, to_bytes
from .._named import IfPending, Naming

NO_KEY = "hq-any-"
"""A key with this prefix tells a broker that the job has none."""
TRACING_HEADER = re.compile(
    "traceparent|tracestate|baggage|sentry-trace|b3|uber-trace-id|x-amzn-trace-id|x-cloud-trace-context|grpc-trace-bin|newrelic"
    "|elastic-apm-traceparent|sw8|(x-b3|x-datadog|uberctx|ot-tracer|ot-baggage|x-instana|sw8)-.*",
    re.IGNORECASE | re.ASCII,
)
"""These do not count when jobs are compared, for an idempotency key or for uniqueness."""

SetHeaders = Callable[[dict[str, str]], object]


def with_hook_headers(set_headers: SetHeaders | None, given: Mapping[str, Data] | None) -> Mapping[str, Data] | None:
    """Adds what the application's hook sets. The headers that were given for this job have priority."""
    if set_headers is None:
        return given
    added: dict[str, str] = {}
    set_headers(added)
    return {**added, **(given or {})} if added else given


def check_set_headers(set_headers: object) -> None:
    if set_headers is not None and (not callable(set_headers) or inspect.iscoroutinefunction(set_headers)):
        raise TypeError("set_headers must be a function that is not async")


def invent_key() -> str:
    return NO_KEY + os.urandom(16).hex()


class _Keys(_runtime.ForkAware):
    """Draws a page of random bytes at a time, because each draw is a system call that hands the GIL to another thread."""

    def _reset(self) -> None:
        self._drawn: Iterator[bytes] = iter(())

    def draw(self) -> bytes:
        """A faster `invent_key`. The caller has to call `notice_fork` first."""
        while (key := next(self._drawn, None)) is None:
            self._drawn = map(NO_KEY.encode().__add__, os.urandom(4096).hex(" ", 16).encode().split())
        return key


draw_key = _Keys().draw


@dataclass(kw_only=True)
class Request:
    """It is never changed. A frozen dataclass would take several times as long to create."""

    task: str
    value: bytes = b"{}"
    key: Data | None = None
    headers: Mapping[str, Data] | None = None
    delay: float | timedelta | None = None
    deliver_at: datetime | None = None
    name: str | None = None
    if_pending: IfPending | None = None
    cron: str | None = None
    time_zone: str | None = None
    every: float | timedelta | None = None
    idempotency_key: Data | None = None
    transaction: object = None
    unique: bool = False

    def with_value(self, value: bytes, headers: Mapping[str, Data] | None) -> Request:
        """A faster `dataclasses.replace`."""
        request = object.__new__(Request)
        request.__dict__ = self.__dict__.copy()
        request.value = value
        request.headers = headers
        return request

    @property
    def has_naming(self) -> bool:
        return not (self.name is None and self.if_pending is None and self.cron is None and self.time_zone is None and self.every is None)

    @property
    def is_schedule(self) -> bool:
        return self.cron is not None or self.every is not None

    @property
    def put_delay(self) -> float | timedelta | None:
        """A named put needs a time, so a named job without one is due at once."""
        has_time = self.delay is not None or self.deliver_at is not None or self.is_schedule
        return self.delay if has_time or self.name is None else 0

    def check(self) -> None:
        """Raises the TypeError or ValueError that an enqueue would raise."""
        self.check_combination()
        if self.has_naming:
            self.encode_named("")
        else:
            _put.encode("", self.task, self.value, self.key, self.headers, None, None, self.delay, self.deliver_at)

    def check_combination(self) -> None:
        if self.idempotency_key is not None:
            if self.transaction is not None or self.has_naming:
                raise ValueError("idempotency_key excludes a name, a schedule and a transaction")
            if not 1 <= len(to_bytes(self.idempotency_key)) <= 255:
                raise ValueError("an idempotency key has 1 to 255 bytes")
        if self.transaction is not None and self.has_naming:
            raise ValueError("transaction excludes a name and a schedule")
        if self.unique and self.has_naming:
            raise ValueError("unique excludes a name and a schedule: to override a task's default, pass unique=False")

    def encode_named(self, queue: str) -> bytes:
        return _named.arguments_of(queue, *self.named_fields())

    def named_fields(self) -> tuple[bytes, bytes]:
        """Returns those of the request and those of its naming."""
        self.check_combination()
        naming = Naming(self.name, self.if_pending, self.cron, self.time_zone, self.every)
        encoded_naming = _named.encode_naming(naming)
        message = _encode.message(self.task, self.value, self.headers)
        return _named.encode_request(message, self.key or self.name, self.put_delay, self.deliver_at, naming), encoded_naming

    def repeatable_for(self) -> float:
        """Returns for how many seconds a repeat of this put adds no second job. The release of a named put frees its name."""
        return math.inf if self.is_schedule else self.due_in()

    def due_in(self) -> float:
        delay_ms, deliver_at_ms = _put.due_ms(self.delay, self.deliver_at)
        return (delay_ms or 0) / 1000 if deliver_at_ms is None else deliver_at_ms / 1000 - time.time()
