"""Finds out whether a child of the worker command holds something that its replacement may need too."""

import contextlib
import os
import socket
from pathlib import Path


def holds_port() -> bool:
    """Returns whether this process listens on a socket or holds a file lock. To a replacement, both are the same obstacle."""
    with contextlib.suppress(OSError):
        return any(_is_server(int(each)) or _is_locked(int(each)) for each in os.listdir("/dev/fd"))
    return False


def _is_locked(descriptor: int) -> bool:
    """Only Linux tells."""
    try:
        return b" WRITE " in Path(f"/proc/self/fdinfo/{descriptor}").read_bytes()
    except OSError:
        return False


def _is_server(descriptor: int) -> bool:
    try:
        was_blocking = os.get_blocking(descriptor)
        # `socket.socket` may be gevent's. Closing a duplicate of the descriptor would release the locks on its file.
        borrowed = socket.SocketType(fileno=descriptor)
    except OSError:
        return False
    try:
        # Python has changed the mode if the application has set a default timeout.
        if socket.getdefaulttimeout() is not None:
            os.set_blocking(descriptor, was_blocking)
        address = borrowed.getsockname()
        is_bound = bool(address[1] if isinstance(address, tuple) else address)
        return is_bound and not _has_peer(borrowed)
    except (IndexError, OSError):
        return False
    finally:
        borrowed.detach()


def _has_peer(borrowed: socket.SocketType) -> bool:
    try:
        borrowed.getpeername()
    except OSError:
        return False
    return True
