"""What a consumer tells the brokers about its subscriber."""

import os
import re
import socket
from collections.abc import Collection, Iterable, Mapping
from datetime import timedelta

from . import _decode, _encode, _fields, _finished, _policy
from ._encode import BOOL, I32, STOP, STRING, STRUCT
from ._errors import Error, ErrorCode, has_code
from ._filter import Filter
from ._link import Link
from ._message import Position, position_text

Options = Mapping[str, str | int | timedelta]

MAX_CONNECTIONS = 256
"""The limit of a registration's `connections`. A higher number goes in its `slots`."""
_MAX_REGISTRATION_BYTES = (1 << 20) - 1024
"""A frame on a shared channel has up to 1 MiB, and the rest of an attach takes less than 1 KiB."""


def option_text(name: object, value: object) -> str:
    if not isinstance(name, str) or not isinstance(value, str | int | timedelta):
        raise TypeError(f'invalid option {name!r}: expected a name with a str, int or timedelta, as in {{"max-attempts": 5}}')
    if isinstance(value, timedelta):
        return f"{round(value.total_seconds() * 1000)}ms"
    return value if isinstance(value, str) else str(value).lower()


def _encode_schedules(tasks: Iterable[str]) -> bytes:
    """A schedule in the code has the name of its task as its topic, name and key."""
    fields = (_fields.DECLARED_SCHEDULE_TOPIC, _fields.DECLARED_SCHEDULE_NAME, _fields.DECLARED_SCHEDULE_KEY)
    schedules = [b"".join(_encode.string(field, task) for field in fields) + STOP for task in tasks]
    return _encode.sequence(_fields.REGISTRATION_SCHEDULES, STRUCT, schedules)


class Registration:
    def __init__(self, queue: str, name: str, wanted: Filter, partitions: Iterable[int], start: Position | None, options: Options) -> None:
        self.queue = queue
        self.name = name
        self.filter = wanted
        self.connections = 1
        self.connections_is_default = True
        self.tasks: dict[str, _policy.Policy] | None = None
        """The tasks of a worker. Any thread may add one, and none is changed or removed."""
        self.is_replacement = False
        self.scheduled_tasks: Collection[str] | None = None
        """The tasks for which the worker's code declares a schedule. Any thread may add one, before it adds the task."""
        # TRegistration and TSubscriberSpec have these fields in common, under the same ids.
        self._common = (
            _encode.string(_fields.REGISTRATION_SUBSCRIBER, name)
            + _encode.topics(_fields.REGISTRATION_TOPICS, wanted.topics)
            + _encode.partitions(_fields.REGISTRATION_PARTITIONS, partitions)
        )
        self._start = None if start is None else position_text(start)
        self._options = {option: option_text(option, value) for option, value in options.items()}
        self._consumer_id = f"{re.sub(r'[^A-Za-z0-9_.-]', '_', socket.gethostname())[:100]}-{os.getpid()}-{os.urandom(6).hex()}"
        self._worker_id = os.urandom(16).hex()
        self._main_worker_id: str | None = None
        self._queue_id: str | None = None

    @property
    def task_count(self) -> int:
        return len(self.tasks or ())

    def separate_tasks(self) -> dict[str, _policy.Policy]:
        """Returns the tasks that need an attachment of their own beside this one."""
        if self.tasks is None or self._main_worker_id is not None:
            return {}
        return {name: policy for name, policy in self.tasks.copy().items() if policy.slots}

    def accompany(self, main: Registration, slots: int) -> None:
        """Makes this the registration for one of the separate tasks of `main`."""
        self.connections = slots
        self.connections_is_default = False
        self._main_worker_id = main._worker_id

    def _common_fields(self, is_new_queue: bool = False) -> bytes:
        return self._common + _encode.string(_fields.REGISTRATION_START_POSITION, "earliest" if is_new_queue else self._start)

    async def add_subscriber(self, connection: Link, is_new_queue: bool, timeout: float) -> None:
        """Creates the subscriber if it is missing. In a queue that has replaced the consumer's, it starts at the first message."""
        no_addresses = _encode.sequence(_fields.SUBSCRIBER_SPEC_ADDRESSES, STRING, [])
        from_consumer = _encode.number(_fields.SUBSCRIBER_SPEC_FROM_CONSUMER, BOOL, True)
        options = _encode.options(_fields.SUBSCRIBER_SPEC_OPTIONS, self._options)
        conditions = self.filter.conditions(_fields.SUBSCRIBER_SPEC_FILTER)
        spec = _encode.nested(
            _fields.ADD_SUBSCRIBER_ARGS_SPEC, self._common_fields(is_new_queue), no_addresses, options, from_consumer, conditions
        )
        arguments = [_encode.string(_fields.ADD_SUBSCRIBER_ARGS_QUEUE_NAME, self.queue), spec]
        try:
            await connection.call(self.filter.method("addSubscriber"), _decode.VOID, arguments, timeout)
        except Error as error:
            if not has_code(error, ErrorCode.EXISTS):
                raise

    async def attach(self, connection: Link, running: list[bytes], finished: list[_finished.Result], timeout: float) -> _decode.Attached:
        tasks = dict(self.tasks or {})
        separate = self.separate_tasks()
        listed = {name: policy for name, policy in tasks.items() if name not in separate}
        fields = [
            self._common_fields(),
            _encode.string(_fields.REGISTRATION_ADDRESS, ""),
            _encode.string(_fields.REGISTRATION_CONNECTIONS, str(min(self.connections, MAX_CONNECTIONS))),
            _encode.number(_fields.REGISTRATION_CONNECTIONS_IS_DEFAULT, BOOL, self.connections_is_default),
            _encode.string(_fields.REGISTRATION_QUEUE_ID, self._queue_id),
            _encode.options(_fields.REGISTRATION_OPTIONS, self._options),
            _encode.string(_fields.REGISTRATION_WORKER_ID, self._worker_id),
            _encode.sequence(_fields.REGISTRATION_RUNNING, STRUCT, running),
            self.filter.conditions(_fields.REGISTRATION_FILTER),
            _encode.number(_fields.REGISTRATION_RUNS_TASKS, BOOL, self.tasks is not None),
            b"" if self.tasks is None else _policy.encode(listed),
            b"" if self.scheduled_tasks is None else _encode_schedules(list(self.scheduled_tasks)),
            _encode.number(_fields.REGISTRATION_IS_REPLACEMENT, BOOL, self.is_replacement),
            _encode.string(_fields.REGISTRATION_MAIN_WORKER_ID, self._main_worker_id),
            _encode.number(_fields.REGISTRATION_SLOTS, I32, self.connections if self.connections > MAX_CONNECTIONS else None),
        ]
        room = min(_finished.MAX_BYTES, _MAX_REGISTRATION_BYTES - sum(map(len, fields)))
        if entries := _finished.encode(finished, room):
            fields.append(_encode.sequence(_fields.REGISTRATION_FINISHED, STRUCT, entries))
        arguments = (
            _encode.string(_fields.ATTACH_ARGS_QUEUE_NAME, self.queue),
            _encode.nested(_fields.ATTACH_ARGS_REGISTRATION, *fields),
            _encode.string(_fields.ATTACH_ARGS_CONSUMER_ID, self._consumer_id),
        )
        method = self.filter.method("attach")
        attached: _decode.Attached = await connection.call(method, _decode.struct(_decode.Attached), arguments, timeout)
        self._queue_id = attached.queue_id or self._queue_id
        return attached
