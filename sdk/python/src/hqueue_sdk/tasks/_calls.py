"""Sorts jobs into requests, and those into one call for each broker that owns their partitions.

All calls go through a configured broker. They are separate because a call is answered only when its slowest owner has answered.
"""

import functools
from collections.abc import Mapping, Sequence
from typing import Any

from .. import _decode, _encode, _fields, _put
from .._brokers import Brokers, Progress
from .._encode import I16, STOP, STRUCT
from .._errors import BrokerError, Error
from .._publisher import OUTCOMES, errors_in
from .._silence import Patience
from ._destination import Destination, Numbering
from ._entry import MAX_BYTES, Entry

Results = Sequence[_decode.Published | Error]

_CALL_HEADS = {method: _encode.call_head(method) for method in ("publish", "publishMany")}


class WithdrawnError(Error):
    """The call was not written, because a caller has left while it waited for a connection."""


class Batch:
    """One request: either jobs with a sequence number, or one job with an idempotency key."""

    def __init__(self, first: Entry, partition: int, numbering: Numbering) -> None:
        self.entries = [first]
        self.partition = partition
        self.is_repeat = False
        self.is_numbered = not first.fields
        self.fields = first.fields or numbering.next_fields(partition)
        # The broker recognizes a repeated idempotency key after partitions were added only if it places the key itself.
        if self.is_numbered or first.hash is None:
            self.fields += _partition_field(partition)


@functools.lru_cache(maxsize=1024)
def _partition_field(partition: int) -> bytes:
    return _encode.number(_fields.PUBLISH_REQUEST_PARTITION_ID, I16, partition)


@functools.lru_cache(maxsize=1024)
def _arguments_head(queue: str, requests: int) -> bytes:
    if requests == 1:
        return _encode.string(_fields.PUBLISH_ARGS_QUEUE_NAME, queue) + _encode.field_head(STRUCT, _fields.PUBLISH_ARGS_REQUEST)
    named = _encode.string(_fields.PUBLISH_MANY_ARGS_QUEUE_NAME, queue)
    return named + _encode.sequence_head(_fields.PUBLISH_MANY_ARGS_REQUESTS, STRUCT, requests)


class Call(Progress):
    def __init__(self, queue: str, owner: str) -> None:
        super().__init__()
        self.owner = owner
        self.batches: list[Batch] = []
        self.offered_bytes = 0
        """This includes the jobs that did not fit, so that no smaller job overtakes them."""
        self._queue = queue

    def send_here(self, brokers: Brokers) -> Results | None:
        """Makes the call on an application's thread. Unless that succeeds promptly, it returns None, and `send` has to follow."""
        request = _encode.frame(_CALL_HEADS[self._method()[0]], *self._arguments())
        return _put.call_here(brokers, self, request, self._read_success)

    async def send(self, brokers: Brokers, patience: Patience) -> Results:
        find_errors = errors_in if len(self.batches) > 1 else lambda _: []
        reply = await brokers.call(*self._method(), *self._arguments(), errors_in=find_errors, patience=patience, progress=self)
        return self._results(reply)

    def check_wanted(self) -> None:
        for batch in self.batches:
            withdrawn = [entry.is_withdrawn for entry in batch.entries]
            if all(withdrawn) if batch.is_repeat else any(withdrawn):
                raise WithdrawnError

    def _method(self) -> tuple[str, _decode.Kind]:
        return ("publish", _put.PUBLISHED) if len(self.batches) == 1 else ("publishMany", OUTCOMES)

    def _arguments(self) -> list[bytes]:
        pieces = [_arguments_head(self._queue, len(self.batches))]
        for batch in self.batches:
            pieces.append(_encode.sequence_head(_fields.PUBLISH_REQUEST_MESSAGES, STRUCT, len(batch.entries)))
            for entry in batch.entries:
                pieces.append(entry.message)
            pieces += (batch.fields, STOP)
        return pieces

    def _read_success(self, frame: bytes) -> Results | None:
        if len(self.batches[0].entries) == 1 and (lone := _put.read_lone(frame)):
            return [lone]
        reply = _put.read_result(frame, *self._method())
        if reply is None:
            return None
        results = self._results(reply)
        for result in results:
            if isinstance(result, Error):
                return None
        return results

    def _results(self, reply: Any) -> Results:
        results = [reply] if len(self.batches) == 1 else [outcome.result or outcome.error.public() for outcome in reply]
        if len(results) != len(self.batches):
            return [BrokerError(f"the broker answered {len(results)} of {len(self.batches)} requests")] * len(self.batches)
        for index, batch in enumerate(self.batches):
            if batch.is_numbered and not isinstance(results[index], Error) and len(results[index].ids) != len(batch.entries):
                results[index] = BrokerError("the broker did not return one id for each message")
        return results


def plan(destination: Destination, numbering: Numbering, entries: list[Entry], uncertain: Mapping[Entry, Batch]) -> list[Call]:
    """Returns the next calls. If it leaves a job for later, it also leaves the later jobs of that key.

    `uncertain` has the batches that may be stored. They are repeated unchanged, and their partitions get no new number meanwhile.
    """
    owners = destination.owners
    anywhere = destination.choose_partition(owners)
    blocked = {uncertain[each].partition for each in entries if each in uncertain and not each.fields} if uncertain else ()
    calls: dict[str, Call] = {}
    filling: dict[int, Batch] = {}
    repeated: set[Batch] = set()
    for entry in entries:
        if earlier := uncertain.get(entry):
            partition = earlier.partition
        else:
            partition = anywhere if entry.hash is None else entry.hash % len(owners)
        if earlier in repeated or (partition in blocked and not earlier and not entry.fields):
            continue
        owner = owners[partition % len(owners)]
        call = calls.get(owner) or calls.setdefault(owner, Call(destination.queue, owner))
        call.offered_bytes += sum(each.size for each in earlier.entries) if earlier else entry.size
        if call.batches and call.offered_bytes > MAX_BYTES:
            continue
        if earlier:
            earlier.is_repeat = True
            repeated.add(earlier)
            call.batches.append(earlier)
        elif entry.fields:
            call.batches.append(Batch(entry, partition, numbering))
        elif (batch := filling.get(partition)) is None:
            filling[partition] = Batch(entry, partition, numbering)
            call.batches.append(filling[partition])
        elif len(batch.entries) < batch.entries[0].batch_limit:
            batch.entries.append(entry)
    return list(calls.values())
