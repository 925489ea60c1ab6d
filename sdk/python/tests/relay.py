"""A proxy that records the calls on each connection, and can hold replies back, refuse calls or hide methods."""

import contextlib
import socket
import struct
import threading

CALL, REPLY = b"\x80\x01\x00\x01", b"\x80\x01\x00\x02"
I32 = 8
STRUCT = 12
SHARING = ("reorderReplies", "openChannels")


def sized(data: bytes) -> bytes:
    return len(data).to_bytes(4, "big") + data


def method_and_id(frame: bytes) -> tuple[str, bytes]:
    end = 8 + int.from_bytes(frame[4:8], "big")
    return frame[8:end].decode(), frame[end : end + 4]


def refusal(method: str, sequence_id: bytes, code: int, reason: int) -> bytes:
    """A reply whose field 1 is an HQueueError."""
    error = struct.pack(">bhibhi", I32, 1, code, I32, 3, reason)
    return REPLY + sized(method.encode()) + sequence_id + struct.pack(">bh", STRUCT, 1) + error + b"\0\0"


class Relay:
    def __init__(self, address: str) -> None:
        self.pipes: list[Pipe] = []
        self.hidden: set[str] = set()
        """The broker does not know these methods."""
        self.refusals: list[tuple[int, int]] = []
        """The next calls do not reach the broker, and each fails with one of these codes and reasons."""
        self.limit: int | None = None
        """Replaces the number of calls or channels that the broker allows."""
        self.stalled: bytes | None = None
        """The replies to calls that contain this wait for `resume`."""
        self.held: list[tuple[Pipe, bytes]] = []
        self.lock = threading.RLock()
        self._port = int(address.split(":")[1])
        self._server = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._server.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._server.accept()
                try:
                    Pipe(self, client, socket.create_connection(("127.0.0.1", self._port)))
                except OSError:
                    client.close()

    def carrying(self, method: str) -> list[Pipe]:
        return [pipe for pipe in self.pipes if method in pipe.methods]

    def resume(self) -> None:
        with self.lock:
            self.stalled = None
            while self.held:
                pipe, frame = self.held.pop()
                with contextlib.suppress(OSError):
                    pipe.client.sendall(sized(frame))

    def close(self) -> None:
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()


class Pipe:
    def __init__(self, relay: Relay, client: socket.socket, broker: socket.socket) -> None:
        self.client = client
        self.methods: list[str] = []
        """Leaves out the calls on channels."""
        self.is_open = True
        self.is_silent = False
        self._relay = relay
        self._broker = broker
        self._stalled: set[tuple[str, bytes]] = set()
        relay.pipes.append(self)
        for source, sink in ((client, broker), (broker, client)):
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._copy, args=(source, sink), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError), source, source.makefile("rb") as reader:
            while (size := int.from_bytes(reader.read(4), "big")) and len(frame := reader.read(size)) == size:
                if not self.is_silent:
                    (self._request if source is self.client else self._reply)(frame)
        self.is_open = False
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def _request(self, frame: bytes) -> None:
        if frame.startswith(CALL):
            method, _ = call = method_and_id(frame)
            self.methods.append(method)
            if (stalled := self._relay.stalled) and stalled in frame:
                self._stalled.add(call)
            if self._relay.refusals:
                self.client.sendall(sized(refusal(*call, *self._relay.refusals.pop(0))))
                return
            if method in self._relay.hidden:
                frame = frame.replace(sized(method.encode()), sized(b"unknown"))
        self._broker.sendall(sized(frame))

    def _reply(self, frame: bytes) -> None:
        with self._relay.lock:
            if frame.startswith(REPLY):
                method, _ = call = method_and_id(frame)
                if self._relay.stalled and call in self._stalled:
                    self._relay.held.append((self, frame))
                    return
                if self._relay.limit and method in SHARING:
                    frame = frame[:-5] + self._relay.limit.to_bytes(4, "big") + frame[-1:]
            self.client.sendall(sized(frame))
