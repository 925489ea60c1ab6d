"""A plaintext proxy in front of a broker. It plays a faulty network or a port mapping."""

import contextlib
import re
import socket
import threading
from collections.abc import Callable

CALL_HEADER = b"\x80\x01\x00\x01"
PUT_REPLY = re.compile(rb"\x80\x01\x00\x02\x00\x00\x00.publish")
DETACH = b"\x02\x00\x02\x01\x00"
"""The end of a frame that has `detach` and no later field."""


def with_length(data: bytes) -> bytes:
    """Encodes a Thrift string or a frame."""
    return len(data).to_bytes(4, "big") + data


def method_of(frame: bytes) -> str | None:
    """Returns the name of a call, which may follow the number of a channel."""
    for start in (0, 4):
        if frame.startswith(CALL_HEADER, start):
            return frame[start + 8 : start + 8 + int.from_bytes(frame[start + 4 : start + 8], "big")].decode()
    return None


def replace_strings(frame: bytes, replacements: dict[str, str]) -> bytes:
    for old, new in replacements.items():
        frame = frame.replace(with_length(old.encode()), with_length(new.encode()))
    return frame


class Proxy:
    def __init__(self, target: str) -> None:
        self.target = target
        """The address to which new connections lead."""
        self.drops_replies = False
        self.lose_reply_to: bytes | None = None
        """The next call that contains these bytes takes effect, but its connection closes before the reply."""
        self.on_put: Callable[[bytes], object] = lambda _: None
        self.on_put_reply: Callable[[], object] = lambda: None
        """These run before a call that publishes, or its reply, is passed on."""
        self.on_reply: Callable[[], object] = lambda: None
        """Runs before any frame of the broker is passed on."""
        self.in_requests: dict[str, str] = {}
        self.in_replies: dict[str, str] = {}
        """Strings to replace, such as the addresses that a broker names."""
        self.calls: list[tuple[str, str]] = []
        """The target and the method of each call."""
        self.attaches: list[bytes] = []
        """The encoded arguments of each attach."""
        self.accepted = 0
        self.detaches = 0
        self.reply_sizes: list[int] = []
        self._sockets: list[socket.socket] = []
        self._forgotten: set[socket.socket] = set()
        self._losing: set[socket.socket] = set()
        self._server = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._server.getsockname()[1]}"
        self.url = f"hqueue://{self.address}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._server.accept()
                self.accepted += 1
                self._connect(client, self.target)

    def _connect(self, client: socket.socket, target: str) -> None:
        host, port = target.split(":")
        try:
            broker = socket.create_connection((host, int(port)))
        except OSError:
            client.close()
            return
        self._sockets += [client, broker]
        for source, sink in ((client, broker), (broker, client)):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._copy, args=(source, sink, target, source is broker), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket, target: str, is_reply: bool) -> None:
        with contextlib.suppress(OSError), source.makefile("rb") as reader:
            while (size := int.from_bytes(reader.read(4), "big")) and len(frame := reader.read(size)) == size:
                if source in self._forgotten or (is_reply and self.drops_replies):
                    return
                if source in self._losing:
                    break
                if is_reply:
                    self.reply_sizes.append(size)
                    self.on_reply()
                    if PUT_REPLY.match(frame):
                        self.on_put_reply()
                elif method := method_of(frame):
                    self.calls.append((target, method))
                    if method.startswith("publish"):
                        self.on_put(frame)
                    if method == "attach":
                        # The name is followed by a sequence id of four bytes.
                        self.attaches.append(frame.partition(b"attach")[2][4:])
                    if self.lose_reply_to and self.lose_reply_to in frame:
                        self.lose_reply_to = None
                        self._losing.add(sink)
                elif frame.endswith(DETACH):
                    self.detaches += 1
                sink.sendall(with_length(replace_strings(frame, self.in_replies if is_reply else self.in_requests)))
        if source not in self._forgotten:
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

    def methods(self, target: str) -> set[str]:
        return {method for called, method in list(self.calls) if called == target}

    def hide(self, method: str) -> None:
        """Makes the broker answer `method` with UNKNOWN_METHOD."""
        self.in_requests[method] = f"{method}Hidden"
        self.in_replies[f"{method}Hidden"] = method

    def forget(self) -> None:
        """Stops forwarding on the open connections without closing them, as a load balancer does after its idle timeout."""
        self._forgotten.update(self._sockets)

    def cut(self) -> None:
        """Ends the open connections. New ones work."""
        sockets, self._sockets, self.drops_replies = self._sockets, [], False
        for each in sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def redirect(self, target: str) -> None:
        self.target = target
        self.cut()

    def close(self) -> None:
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()
        self.cut()
