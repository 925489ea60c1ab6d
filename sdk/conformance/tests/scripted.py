"""A broker that accepts workers, and sends them only what the test says. A message's id is given by its sequence number."""

import contextlib
import io
import socket
import struct
import threading
from collections.abc import Callable
from typing import NamedTuple

from hqueue_sdk import _fields as idl
from proxy import method_of, with_length
from support import Adapter, wait
from wire import BOOL, I16, I32, I64, LIST, STRING, STRUCT, Fields, decode, record

EPOCH = -0x1122334455667789
"""It is negative, and does not fit in a floating-point number."""
TIMESTAMP = 1_700_000_000_000
FAILED, BUSY, REJECTED = 1, 2, 3
HEARTBEAT_MS = 120_000
"""This is longer than a test, so no stall looks like a freeze, and no heartbeat flushes a result that should have left by itself."""
CHANNELS = 16
"""More than any test opens on one connection."""
REPLY = b"\x80\x01\x00\x02"
EXCEPTION = b"\x80\x01\x00\x03"
UNKNOWN_METHOD = record((1, STRING, "unknown method"), (2, I32, 1))


class Result(NamedTuple):
    consumed: int
    kept: int | None = None
    failure: int | None = None


GIVEN_BACK = Result(0, kept=0)


class Finished(NamedTuple):
    sequence: int
    partition: int = 0
    epoch: int = EPOCH
    failure: int = 0
    attempt: int = 0


def expand(entries: list[Fields]) -> set[Finished]:
    """Returns the messages in a list of TFinishedJobs."""
    found = set()
    for entry in entries:
        origin = (entry[idl.FINISHED_JOBS_PARTITION_ID], entry[idl.FINISHED_JOBS_EPOCH])
        failure = entry.get(idl.FINISHED_JOBS_FAILURE, 0)
        attempt = entry[idl.FINISHED_JOBS_ATTEMPT] if failure else 0
        for timestamp, first, count in struct.iter_unpack(">qhH", entry[idl.FINISHED_JOBS_RUNS]):
            assert timestamp == TIMESTAMP
            found.update(Finished(sequence, *origin, failure, attempt) for sequence in range(first, first + count))
    return found


def _message(partition: int, sequence: int, value: str) -> bytes:
    message_id = record((idl.MESSAGE_ID_TIMESTAMP, I64, TIMESTAMP), (idl.MESSAGE_ID_SEQUENCE_ID, I16, sequence))
    return record(
        (idl.MESSAGE_ID, STRUCT, message_id),
        (idl.MESSAGE_PARTITION_ID, I16, partition),
        (idl.MESSAGE_TOPIC, STRING, "t"),
        (idl.MESSAGE_VALUE, STRING, value),
    )


class Channel(NamedTuple):
    """A channel of a shared connection, or the whole connection if `number` is empty."""

    connection: socket.socket
    number: bytes

    def send(self, frame: bytes) -> None:
        self.connection.sendall(with_length(self.number + frame))


class Stream:
    def __init__(self, channel: Channel, registration: Fields) -> None:
        self.finished: list[Fields] = registration.get(idl.REGISTRATION_FINISHED, [])
        self.running: list[Fields] = registration.get(idl.REGISTRATION_RUNNING, [])
        self.frames: list[Fields] = []
        self._channel = channel
        self._last_push = 0

    def push(
        self, values: dict[int, str], partition: int = 0, epoch: int | None = EPOCH, attempt: int = 1, may_have_run: bool | None = None
    ) -> int:
        """Pushes values by their sequence numbers, and returns the id of the push. The worker may give it back unstarted."""
        push = self._next_push(values, partition, epoch, attempt, may_have_run)
        self._channel.send(record((idl.BROKER_FRAME_PUSHES, LIST, (STRUCT, [push]))))
        return self._last_push

    def _next_push(self, values: dict[int, str], partition: int, epoch: int | None, attempt: int, may_have_run: bool | None) -> bytes:
        self._last_push += 1
        messages = [_message(partition, sequence, value) for sequence, value in values.items()]
        return record(
            (idl.PUSH_PUSH_ID, I64, self._last_push),
            (idl.PUSH_QUEUE_NAME, STRING, "q"),
            (idl.PUSH_PARTITION_ID, I16, partition),
            (idl.PUSH_ATTEMPT, I32, attempt),
            (idl.PUSH_ORDERING, STRING, "none"),
            (idl.PUSH_MESSAGES, LIST, (STRUCT, messages)),
            (idl.PUSH_EPOCH, I64, epoch),
            (idl.PUSH_MAY_HAVE_RUN, BOOL, may_have_run),
        )

    def cancel(self, push: int) -> None:
        self._channel.send(record((idl.BROKER_FRAME_CANCELLED, LIST, (I64, [push]))))

    def cancel_with_health_check(self, push: int) -> int:
        """Sends both in one frame, and returns the id of the health check."""
        check = self._next_push({}, partition=0, epoch=None, attempt=1, may_have_run=None)
        self._channel.send(record((idl.BROKER_FRAME_PUSHES, LIST, (STRUCT, [check])), (idl.BROKER_FRAME_CANCELLED, LIST, (I64, [push]))))
        return self._last_push

    def move(self, push: int) -> None:
        self._channel.send(record((idl.BROKER_FRAME_MOVED, LIST, (I64, [push]))))

    def results(self, push: int, until_kept: int = 0) -> list[Result]:
        """Waits until the worker keeps at most this many messages of a push, and returns the results so far."""

        def arrived() -> list[Result]:
            found = self._results_so_far(push)
            return found if found and (found[-1].kept or 0) <= until_kept else []

        return wait(f"a result of push {push}", arrived)

    def run(self, values: dict[int, str], **fields: int | None) -> list[Result]:
        """Pushes and waits for the results. The health check then keeps the worker from naming a job that happened to be slow."""
        results = self.results(self._deliver(values, lambda: False, fields))
        self.check_health()
        return results

    def begin(self, worker: Adapter, sequence: int, value: str, **fields: int | None) -> int:
        """Waits until the worker has begun a new message, and returns the id of its push."""
        push = self._deliver({sequence: value}, lambda: value in worker.values("begin"), fields)
        worker.wait_for("begin", value)
        return push

    def check_health(self) -> None:
        """When this returns, the worker has read all earlier frames."""
        self.results(self.push({}, epoch=None))

    def first_frame_with(self, field: int) -> int:
        """Waits for such a frame, and returns its index."""
        return wait(f"a frame with field {field}", lambda: [index for index, frame in enumerate(list(self.frames)) if frame.get(field)])[0]

    def first_names(self) -> list[Fields]:
        """Waits for a frame that names jobs, and returns those."""
        return self.frames[self.first_frame_with(idl.CONSUMER_FRAME_RUNNING)][idl.CONSUMER_FRAME_RUNNING]

    def end(self) -> None:
        """The socket stays open for reading, so that a late frame causes no reset."""
        self._channel.connection.shutdown(socket.SHUT_WR)

    def _deliver(self, values: dict[int, str], has_begun: Callable[[], bool], fields: dict[str, int | None]) -> int:
        """Returns the id of a push that the worker has begun or answered.

        Even an idle worker gives a push back if its handler's thread stalls for 200 ms. Like a real broker, this then pushes it again.
        """

        def offer() -> int | None:
            wait("a free slot", self._has_slots)
            push = self.push(values, **fields)
            wait(f"the start of push {push}", lambda: has_begun() or self._results_so_far(push))
            return None if self._results_so_far(push) == [GIVEN_BACK] else push

        return wait("a push that is not given back", offer)

    def _has_slots(self) -> bool:
        announced = [frame[idl.CONSUMER_FRAME_SLOTS] for frame in list(self.frames) if idl.CONSUMER_FRAME_SLOTS in frame]
        return not announced or announced[-1] > 0

    def _results_so_far(self, push: int) -> list[Result]:
        sent = [each for frame in list(self.frames) for each in frame.get(idl.CONSUMER_FRAME_RESULTS, [])]
        own = [each for each in sent if each[idl.PUSH_RESULT_PUSH_ID] == push]
        return [Result(each[idl.PUSH_RESULT_CONSUMED], each.get(idl.PUSH_RESULT_KEPT), each.get(idl.PUSH_RESULT_FAILURE)) for each in own]


class ScriptedBroker:
    def __init__(self) -> None:
        self._server = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._server.getsockname()[1]}"
        self.url = f"hqueue://{self.address}"
        self.owners = [self.address]
        self.is_down = False
        """While this is set, an attach ends its connection."""
        self.answers: dict[str, list[bytes]] = {}
        """The replies to further methods, in order. The last one of each is repeated."""
        self._refusals = 0
        self._streams: list[Stream] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def next_stream(self) -> Stream:
        return wait("an attach", lambda: self._streams).pop(0)

    def wait_for_refusals(self, count: int) -> None:
        expected = self._refusals + count
        wait("attempts to attach", lambda: self._refusals >= expected)

    def close(self) -> None:
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._server.accept()
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        streams: dict[Channel, Stream] = {}
        number_bytes = 0
        with contextlib.suppress(OSError), connection, connection.makefile("rb") as reader:
            while (size := int.from_bytes(reader.read(4), "big")) and len(data := reader.read(size)) == size:
                channel, frame = Channel(connection, data[:number_bytes]), data[number_bytes:]
                if not frame:
                    channel.send(b"")
                elif channel in streams:
                    streams[channel].frames.append(decode(io.BytesIO(frame)))
                elif self.is_down and method_of(frame) == "attach":
                    self._refusals += 1
                    return
                elif stream := self._answer(channel, frame):
                    streams[channel] = stream
                    self._streams.append(stream)
                elif method_of(frame) == "openChannels":
                    number_bytes = 4

    def _answer(self, channel: Channel, call: bytes) -> Stream | None:
        method = method_of(call) or ""
        # A call starts with its kind, the length and name of its method, and a sequence id.
        header_end = 12 + len(method)
        reply = self._next_answer(method) or self._replies().get(method)
        kind = REPLY if reply else EXCEPTION
        channel.send(kind + call[4:header_end] + (reply or UNKNOWN_METHOD))
        if method != "attach":
            return None
        arguments = decode(io.BytesIO(call[header_end:]))
        return Stream(channel, arguments[idl.ATTACH_ARGS_REGISTRATION])

    def _next_answer(self, method: str) -> bytes | None:
        answers = self.answers.get(method, [None])
        return answers.pop(0) if len(answers) > 1 else answers[0]

    def _replies(self) -> dict[str, bytes]:
        identity = record(
            (idl.IDENTITY_CLUSTER_ID, STRING, "scripted"),
            (idl.IDENTITY_BROKER, STRING, self.address),
            (idl.IDENTITY_QUEUE_CREATED_MS, I64, TIMESTAMP),
        )
        attached = record(
            (idl.ATTACHED_ADDRESS, STRING, self.address),
            (idl.ATTACHED_OWNERS, LIST, (STRING, self.owners)),
            (idl.ATTACHED_HEARTBEAT_MS, I32, HEARTBEAT_MS),
            (idl.ATTACHED_WORKER, BOOL, True),
        )
        return {
            "ping": record(),
            "identify": record((0, STRUCT, identity)),
            "openChannels": record((0, I32, CHANNELS)),
            "attach": record((0, STRUCT, attached)),
        }
