"""One call that stores batches: their sequence numbers, its request and its reply."""

import functools
import os
from collections import Counter
from collections.abc import Sequence
from typing import Any

from . import _decode, _encode, _fields, _put
from ._brokers import Brokers, Progress
from ._delivery import Batch
from ._encode import I16, I64, STOP, STRUCT
from ._errors import BrokerError, Error
from ._silence import Patience
from ._target import Target

Result = _decode.Published | Error

OUTCOMES = _decode.list_of(_decode.struct(_decode.Outcome))
_CALL_HEADS = {method: _encode.call_head(method) for method in ("publish", "publishMany")}


class Numbering:
    """A producer id with its sequence numbers. It belongs to one thread at a time."""

    def __init__(self) -> None:
        self._id = _encode.string(_fields.PUBLISH_REQUEST_PRODUCER_ID, os.urandom(16))
        self._last: Counter[int] = Counter()

    def assign(self, batch: Batch) -> None:
        """Numbers the batch's current part, unless it has a number or an idempotency key."""
        if not batch.fields:
            self._last[batch.partition] += 1
            number = _encode.number(_fields.PUBLISH_REQUEST_SEQUENCE_NUMBER, I64, self._last[batch.partition])
            batch.fields = partition_field(batch.partition) + self._id + number


@functools.lru_cache(maxsize=1024)
def partition_field(partition: int) -> bytes:
    return _encode.number(_fields.PUBLISH_REQUEST_PARTITION_ID, I16, partition)


@functools.lru_cache(maxsize=1024)
def _arguments_head(queue: str, requests: int, is_single: bool) -> bytes:
    if is_single:
        return _encode.string(_fields.PUBLISH_ARGS_QUEUE_NAME, queue) + _encode.field_head(STRUCT, _fields.PUBLISH_ARGS_REQUEST)
    named = _encode.string(_fields.PUBLISH_MANY_ARGS_QUEUE_NAME, queue)
    return named + _encode.sequence_head(_fields.PUBLISH_MANY_ARGS_REQUESTS, STRUCT, requests)


def _errors_in(outcomes: Sequence[_decode.Outcome]) -> list[Error]:
    return [outcome.error.public() for outcome in outcomes if outcome.result is None]


class Call(Progress):
    room = 4 << 20
    """How many more bytes it takes. A larger call is hardly cheaper per message, and takes longer to repeat."""
    error: Error | None = None
    """Why the whole call has failed."""

    def __init__(self, queue: str, target: Target | None = None) -> None:
        super().__init__()
        self.batches: list[Batch] = []
        self.target = target
        self._queue = queue

    @property
    def is_single(self) -> bool:
        """Whether it uses `publish` instead of `publishMany`."""
        return False

    def fits(self, batch: Batch) -> bool:
        return not self.batches or (batch.size <= self.room and batch.can_share_call and self.batches[0].can_share_call)

    def add(self, batch: Batch, numbering: Numbering) -> None:
        numbering.assign(batch)
        batch.capacity = 0
        self.batches.append(batch)
        self.room -= batch.size

    async def send(self, brokers: Brokers, patience: Patience, may_share: bool) -> Sequence[Result]:
        """Returns a result for each batch."""
        errors_in = (lambda _: []) if self.is_single else _errors_in
        try:
            reply = await brokers.call(
                *self._method(), *self._arguments(), target=self.target, errors_in=errors_in, may_share=may_share, patience=patience, progress=self
            )
            return self._results(reply)
        except Error as error:
            self.error = error
            return [error] * len(self.batches)

    def send_here(self, brokers: Brokers) -> Sequence[_decode.Published] | None:
        """Makes the call on an application's thread. Unless that succeeds promptly, it returns None, and `send` has to follow."""
        return _put.call_here(brokers, self, _encode.frame(_CALL_HEADS[self._method()[0]], *self._arguments()), self._read_success)

    def _read_success(self, frame: bytes) -> Sequence[Any] | None:
        if len(self.batches[0].messages) == 1 and (lone := _put.read_lone(frame)):
            return [lone]
        if (reply := _put.read_result(frame, *self._method())) is None:
            return None
        results = self._results(reply)
        return None if any(isinstance(result, Error) for result in results) else results

    def _method(self) -> tuple[str, _decode.Kind]:
        return ("publish", _put.PUBLISHED) if self.is_single else ("publishMany", OUTCOMES)

    def _arguments(self) -> list[bytes]:
        """Returns pieces, so that the messages are copied only once, into the frame."""
        pieces = [_arguments_head(self._queue, len(self.batches), self.is_single)]
        for batch in self.batches:
            messages = batch.messages[batch.sent]
            pieces.append(_encode.sequence_head(_fields.PUBLISH_REQUEST_MESSAGES, STRUCT, len(messages)))
            pieces += messages
            pieces += (batch.fields, STOP)
        return pieces

    def _results(self, reply: Any) -> Sequence[Result]:
        results = [reply] if self.is_single else [outcome.result or outcome.error.public() for outcome in reply]
        if len(results) != len(self.batches):
            return [BrokerError(f"the broker answered {len(results)} of {len(self.batches)} requests")] * len(self.batches)
        for index, batch in enumerate(self.batches):
            if batch.is_numbered and not isinstance(results[index], Error) and len(results[index].ids) != len(batch.messages[batch.sent]):
                results[index] = BrokerError("the broker did not return one id for each message")
        return results
