"""Idle connections that the I/O thread has lent to the application's threads.

A blocking put through the I/O thread costs several times the work of the put itself. So its caller borrows a connection, sends the
request and reads the reply. It handles only a prompt success. In every other case the I/O thread takes the connection back in the middle
of the call, so timeouts, failover, credentials and retries exist only there.

Borrowing takes no lock, so a signal handler can put even if it has interrupted a put.
"""

import select
import time
from collections import deque

from ._connection import STALE_SECONDS, Connection
from ._threads import native

CAN_LEND = hasattr(select, "poll")
"""Windows has no `poll`."""
_MAX_LOANS = 32
"""More threads than this keep the interpreter busy, and gain nothing from connections of their own."""
_REPLY_BYTES = 4096
"""More than a successful reply to a put."""


class Loan:
    """A connection whose socket belongs to the thread that holds this object."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.sent_at = 0.0
        self._socket, self._tls, self._last_heard = connection.suspend()
        self._unsent = b""
        self._received = b""
        self._error: OSError | None = None
        poller = native("select", "poll")()
        poller.register(self._socket, select.POLLIN)
        self._wait_readable = poller.poll

    def is_ready(self) -> bool:
        """A socket that is readable between calls has been closed by the broker."""
        return time.monotonic() - self._last_heard <= STALE_SECONDS and not self._wait_readable(0)

    def exchange(self, request: bytes, seconds: float) -> bytes | None:
        """Sends a frame, and returns the reply if it arrives in one piece and in time."""
        self.sent_at = time.monotonic()
        try:
            data = request if self._tls is None else self._tls.encrypt(request)
            self._unsent = data[self._socket.send(data) :]
            if self._unsent or not self._wait_readable(1000 * seconds):
                return None
            data = self._socket.recv(_REPLY_BYTES)
            self._received = data if self._tls is None else self._tls.decrypt(data)
        except OSError as error:
            # A signal handler may have raised `TimeoutError`, which has no number.
            if error.errno is None:
                raise
            self._error = error
            return None
        self._last_heard = time.monotonic()
        reply = self._received[4:]
        return reply if reply and int.from_bytes(self._received[:4], "big") == len(reply) else None

    def finish(self) -> None:
        """Forgets the reply, which the caller has accepted."""
        self.sent_at = 0.0
        self._received = b""

    def end(self) -> None:
        """Gives the socket back to its connection, with the unfinished call if there is one. This runs on the I/O thread."""
        if self._error is not None:
            self.connection.fail(self._error)
        elif not self.sent_at and self._wait_readable(0):
            self.connection.close("the broker closed the connection")
        else:
            self.connection.resume(self._last_heard, self._unsent, self._received)


class Loans:
    """The lent connections of one client. Any thread can take an idle one from its queue, and put it back."""

    def __init__(self, addresses: list[str]) -> None:
        self._idle: dict[str, deque[Loan]] = {address: deque() for address in addresses}
        self._all: set[Loan] = set()

    @property
    def has_room(self) -> bool:
        return len(self._all) < _MAX_LOANS

    def lend(self, connection: Connection) -> None:
        """This runs on the I/O thread."""
        loan = Loan(connection)
        self._all.add(loan)
        self._idle[connection.address].append(loan)

    def borrow(self, address: str) -> Loan | None:
        """This runs on the I/O thread."""
        try:
            return self._idle[address].pop()
        except (IndexError, KeyError):
            return None

    def borrow_into(self, held: list[Loan], address: str) -> None:
        """Moves an idle loan to `held`, if there is one.

        No Python code runs during the move, so the loan is not lost if a signal handler raises.
        """
        try:
            held.extend(map(deque.pop, [self._idle[address]]))
        except IndexError:
            return

    def give_back(self, held: list[Loan]) -> None:
        """The reverse of `borrow_into`."""
        self._idle[held[0].connection.address].extend(map(list.pop, [held]))

    def take_back(self, loan: Loan) -> Connection:
        """Ends a loan that no thread is using. This runs on the I/O thread."""
        self._all.discard(loan)
        loan.end()
        return loan.connection
