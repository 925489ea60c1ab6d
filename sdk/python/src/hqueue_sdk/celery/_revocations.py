"""Tells a new worker which tasks were revoked. On other transports it asks the running workers, which Celery does not allow here."""

from typing import Any

from celery.worker import state
from kombu.serialization import prepare_accept_content

from .._message import Message, Position
from .._threads import logger
from . import _envelope
from ._control import ControlQueue


class Revocations:
    def __init__(self, control: ControlQueue, mailbox: Any, channel: Any) -> None:
        self._control = control
        self._exchange = mailbox.exchange.name
        self._accept = prepare_accept_content(mailbox.accept)
        self._channel = channel
        self._position: Position = "earliest"

    def catch_up(self) -> None:
        """Takes only the ids from the stored commands. It runs none of them, and sends no replies."""
        with self._control.history(self._exchange, self._position) as commands:
            for message in commands:
                self._position = message.id.successor()
                try:
                    state.revoked.update(self._revoked_by(message))
                except Exception as error:  # noqa: BLE001 - one bad command must not keep workers from starting
                    logger.debug("skipped the stored command %r: %r", message, error)

    def _revoked_by(self, message: Message) -> list[str]:
        received = _envelope.decode(message, self._channel)
        received.accept = self._accept
        return _envelope.revoked_by(received.decode())
