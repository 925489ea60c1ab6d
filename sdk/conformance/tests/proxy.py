"""A TCP proxy in front of a broker, which can lose replies and cut connections."""

import contextlib
import socket
import threading


class Proxy:
    def __init__(self, address):
        host, port = address.split(":")
        self.target = (host, int(port))
        self.drops_replies = False
        self.sockets = []
        self.server = socket.create_server(("127.0.0.1", 0))
        self.url = f"hqueue://127.0.0.1:{self.server.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.server.accept()
                broker = socket.create_connection(self.target)
                self.sockets += [client, broker]
                threading.Thread(target=self._copy, args=(client, broker, False), daemon=True).start()
                threading.Thread(target=self._copy, args=(broker, client, True), daemon=True).start()

    def _copy(self, source, sink, is_reply):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if is_reply and self.drops_replies:
                    return
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)

    def cut(self):
        """Ends the open connections. New ones work."""
        sockets, self.sockets, self.drops_replies = self.sockets, [], False
        for each in sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.server.shutdown(socket.SHUT_RDWR)
        self.server.close()
        self.cut()
