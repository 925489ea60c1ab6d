"""Consumes commands, replies or events by following the control queue from a position."""

import asyncio
import functools
import logging
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .. import _runtime
from .._errors import Error, Reject
from .._message import Message, MessageId
from .._threads import logger
from . import _envelope
from ._control import ROUTING_KEY, ControlQueue
from ._inbox import Inbox

_POLL_SECONDS = 5
"""A longer poll would take longer to notice a frozen broker."""
_PAUSE_SECONDS = 5
"""A fetch has already retried transient errors, so this mainly limits the log."""
_MAX_PAGES = 8
"""A burst of commands then does not wait for the loop, while a slow monitor leaves its backlog in the broker."""


@dataclass
class Mailbox:
    """Stands for a temporary queue of kombu. It has the messages from `position` on whose routing key matches a pattern."""

    exchange: str
    position: MessageId
    patterns: set[str] = field(default_factory=set)


class Follower:
    def __init__(self, control: ControlQueue, mailbox: Mailbox, inbox: Inbox, channel: Any, callback: Callable[[Any], object]) -> None:
        self._control = control
        self._mailbox = mailbox
        self._inbox = inbox
        self._channel = channel
        self._callback = callback
        self._is_cancelled = False
        self._pages = asyncio.Semaphore(_MAX_PAGES)
        _runtime.call_soon(self._start)

    def cancel(self) -> None:
        """The undelivered messages stay in the mailbox for its next consumer."""
        self._is_cancelled = True
        _runtime.call_soon(lambda: self._task.cancel())

    def _start(self) -> None:
        self._task = _runtime.spawn(self._follow(), self._inbox.fail)

    async def _follow(self) -> None:
        position = self._mailbox.position
        while not self._is_cancelled:
            try:
                page = await self._control.fetch(self._mailbox.exchange, position, _POLL_SECONDS)
            except Error as error:
                # A connection error would make Celery give up its running tasks.
                _runtime.log(logging.WARNING, "cannot read %r from queue %r: %s", self._mailbox.exchange, self._control.name, error)
                await asyncio.sleep(_PAUSE_SECONDS)
                continue
            position = page.next.public()
            if page.messages:
                await self._pages.acquire()
            for message in page.messages:
                self._inbox.put(functools.partial(self._deliver, message, message is page.messages[-1]))

    def _deliver(self, message: Message, ends_page: bool) -> bool:
        if self._is_cancelled:
            return False
        if ends_page:
            _runtime.call_soon(self._pages.release)
        self._mailbox.position = message.id.successor()
        routing_key = message.headers.get(ROUTING_KEY, b"").decode(errors="replace")
        if not any(re.match(pattern, routing_key) for pattern in self._mailbox.patterns):
            return False
        try:
            received = _envelope.decode(message, self._channel)
        except Reject as error:
            logger.warning("skipped %r in queue %r: %s", message, self._control.name, error)
            return False
        self._callback(received)
        return True
