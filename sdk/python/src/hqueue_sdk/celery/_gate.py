"""Keeps a task that Celery has received from starting once its job is abandoned.

A revocation would not do: it bars every later delivery of the task's id, stores a result, and misses the tasks that wait inside a pool.
"""

import contextlib
import functools
import sys
import weakref
from collections.abc import Callable
from typing import Any

from celery.exceptions import TaskRevokedError
from celery.worker import state

from .._job import Job

_LOCAL_POOLS = ("celery.concurrency.thread", "celery.concurrency.solo", "celery.concurrency.gevent")
"""These call `on_accepted` on the task's own thread, just before they run it. Importing them could load gevent."""


class Gate:
    """Either the task passes, or the I/O thread closes the gate. That thread may take no lock, so they compete for one ticket."""

    def __init__(self, request: Any, consumer: Any, job: Job, give_back: Callable[[], None]) -> None:
        # A cycle would keep the task's arguments in memory until the next garbage collection.
        self._request: Callable[[], Any] = weakref.ref(request)
        self._worker = consumer.controller
        self._pool = consumer.pool
        self._inbox = consumer.connection.transport.inbox
        self._job = job
        self._give_back = give_back
        self._ticket = [True]

    def install(self) -> None:
        """Wraps the instance's methods, because a task can have its own class of requests."""
        request = self._request()
        if any(each.__module__ in _LOCAL_POOLS for each in type(self._pool).__mro__):
            request.execute_using_pool = self._submit
            request.on_accepted = self._accept
        else:
            request.execute_using_pool = self._send_to_process
        self._job._on_abandoned = self._close
        self._close_if_abandoned()

    def _submit(self, pool: Any, **kwargs: object) -> object:
        request = self._request()
        if not self._ticket:
            raise _refusal(request)
        return type(request).execute_using_pool(request, pool, **kwargs)

    def _accept(self, *args: object, **kwargs: object) -> None:
        if not self._take_ticket():
            # gevent would print any other exception.
            raise sys.modules["greenlet"].GreenletExit if self._pool.is_green else TaskRevokedError
        request = self._request()
        type(request).on_accepted(request, *args, **kwargs)

    def _send_to_process(self, pool: Any, **kwargs: object) -> object:
        request = self._request()
        if not self._take_ticket():
            raise _refusal(request)
        result = type(request).execute_using_pool(request, pool, **kwargs)
        self._close_if_abandoned()
        return result

    def _take_ticket(self) -> bool:
        try:
            return self._ticket.pop()
        except IndexError:
            return False

    def _close_if_abandoned(self) -> None:
        if self._job.is_abandoned:
            self._close()

    def _close(self) -> None:
        """Frees the task's slot at once, because Celery's loop may be waiting for another task."""
        request = self._request()
        if request is None:
            return
        if self._take_ticket():
            self._inbox.put(functools.partial(self._leave_line, request))
        elif unsent := self._take_from_pool(request):
            self._inbox.put(functools.partial(self._leave_pool, request, unsent))
        else:
            return
        self._give_back()

    def _take_from_pool(self, request: Any) -> Any:
        """The prefork pool keeps a task in a buffer while no process is ready, as when one is being replaced."""
        unsent = request._apply_result and request._apply_result()
        try:
            self._pool._pool.outbound_buffer.remove(unsent)
        except (AttributeError, ValueError):
            return None
        return unsent

    def _leave_line(self, request: Any) -> bool:
        """Celery skips the refused tasks in the line for a process by recursion, which a long run of them would overflow."""
        _forget(request)
        if self._worker.semaphore is not None:
            with contextlib.suppress(ValueError):
                self._worker.semaphore._waiting.remove((self._worker._process_task, (request,), {}))
        return False

    def _leave_pool(self, request: Any, unsent: Any) -> bool:
        _forget(request)
        unsent.discard()
        self._worker.semaphore.release()
        return False


def _refusal(request: Any) -> Exception:
    """Celery drops the task without a log line or a result. One that has waited for its `eta` or a rate limit was reserved only just now."""
    _forget(request)
    error: Exception = TaskRevokedError(request.id)
    return error


def _forget(request: Any) -> None:
    """Unlike `task_ready`, this leaves a later delivery of the same id alone."""
    state.reserved_requests.discard(request)
    if state.requests.get(request.id) is request:
        state.requests.pop(request.id, None)
