"""TLS without I/O. asyncio's own is tied to its event loop, so another thread could not borrow the connection."""

import contextlib
import ssl

_RECORD_BYTES = 16 << 10


class Tls:
    """One client session. Only one thread at a time may use it."""

    def __init__(self, context: ssl.SSLContext, host: str) -> None:
        self.is_established = False
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)

    def encrypt(self, data: bytes) -> bytes:
        """Also returns what the session itself has to send, such as its part of the handshake."""
        rest = memoryview(data)
        while rest:
            rest = rest[self._session.write(rest) :]
        return self._outgoing.read()

    def decrypt(self, data: bytes) -> bytes:
        """Continues the handshake if that is not complete. Raises `ssl.SSLError` if the session has failed."""
        self._incoming.write(data)
        parts = []
        # After the broker's end of the session comes the end of its socket, which closes the connection.
        with contextlib.suppress(ssl.SSLWantReadError, ssl.SSLZeroReturnError):
            if not self.is_established:
                self._session.do_handshake()
                self.is_established = True
            while part := self._session.read(_RECORD_BYTES):
                parts.append(part)
        return b"".join(parts)
