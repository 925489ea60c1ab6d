"""The event loop of the I/O thread, without the parts of asyncio that depend on the rest of the process."""

import asyncio
import contextlib
import contextvars
import encodings.idna  # noqa: F401 - host names need it, and importing it later would take the import lock
import logging
import os
import selectors
import signal
import socket
from collections import deque
from collections.abc import Callable, Hashable
from typing import Any, TypeVar, cast

from ._threads import Action, native

T = TypeVar("T")

_READ_BYTES = 120 << 10
"""Each read allocates this much. From 128 KiB, as with asyncio's default, glibc needs three system calls and two page faults for that."""


def _selector() -> selectors.BaseSelector:
    """Uses poll, because forked children would share an epoll instance and could unregister the parent's sockets."""
    try:
        poll = native("select", "poll")
    except AttributeError:
        return selectors.SelectSelector()

    class Selector(selectors.PollSelector):
        _selector_cls = poll

    return Selector()


def _inode(descriptor: int) -> tuple[int, int] | None:
    with contextlib.suppress(OSError):
        status = os.fstat(descriptor)
        return status.st_dev, status.st_ino
    return None


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        def hide_debug(record: logging.LogRecord) -> bool:
            return record.levelno > logging.DEBUG

        # asyncio logs its selector, and a handler that puts would need this loop before it exists.
        logging.getLogger("asyncio").addFilter(hide_debug)
        try:
            super().__init__(_selector())
        finally:
            logging.getLogger("asyncio").removeFilter(hide_debug)
        self.set_debug(False)
        self._inodes: dict[int, tuple[int, int] | None] = {}
        self._offloaded: dict[Hashable, asyncio.Future[Any]] = {}
        self._posted: deque[Action] = deque()
        self._round = 0
        self._scheduled_round = -1

    def start(self) -> None:
        native("_thread", "start_new_thread")(self._serve, ())

    def _serve(self) -> None:
        if hasattr(signal, "pthread_sigmask"):
            # The handlers of a host such as uWSGI run on whichever thread receives the signal.
            signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM))
        while True:
            try:
                self.run_forever()
            except BaseException as error:  # noqa: BLE001 - every caller of the SDK depends on this thread
                self.call_exception_handler({"message": "the event loop was interrupted", "exception": error})

    # These two replace private methods of asyncio only to save system calls.
    def _make_socket_transport(self, *args: Any, **kwargs: Any) -> Any:
        transport = super()._make_socket_transport(*args, **kwargs)  # type: ignore[misc]
        transport.max_size = _READ_BYTES
        return transport

    def _read_from_self(self) -> None:
        """asyncio would read until that fails, to find signals, which this loop does not handle."""
        try:
            self._ssock.recv(256)  # type: ignore[attr-defined]
        except BlockingIOError:
            return

    def post(self, action: Action) -> None:
        """Like `call_soon_threadsafe`, but a burst of actions shares the system call that wakes the I/O thread."""
        self._posted.append(action)
        if (current := self._round) != self._scheduled_round:
            # A new context keeps the caller's variables from living on in the SDK's tasks.
            self.call_soon_threadsafe(self._run_posted, context=contextvars.Context())
            # This comes last, so that a signal handler that interrupts this method does not rely on a wake-up that has not happened.
            self._scheduled_round = current

    def _run_posted(self) -> None:
        self._round += 1
        for _ in range(len(self._posted)):
            try:
                self._posted.popleft()()
            except Exception as error:  # noqa: BLE001 - the other actions must still run
                self.call_exception_handler({"message": "an action on the I/O thread failed", "exception": error})

    async def offload(self, function: Callable[..., T], *arguments: Hashable) -> T:
        """Makes a blocking call on a new thread, which equal calls share. An executor would refuse work once the main thread has ended."""
        key = (function, arguments)

        def finish(result: T | None, error: Exception | None) -> None:
            self._offloaded.pop(key).set_result((result, error))

        def run() -> None:
            try:
                self.call_soon_threadsafe(finish, function(*arguments), None)
            except Exception as error:  # noqa: BLE001 - raised in the callers
                self.call_soon_threadsafe(finish, None, error)

        if key not in self._offloaded:
            self._offloaded[key] = self.create_future()
            try:
                native("_thread", "start_new_thread")(run, ())
            except RuntimeError:
                # Python 3.12 starts no threads while it exits.
                run()
        result, error = await asyncio.shield(self._offloaded[key])
        if error is not None:
            raise error
        return cast(T, result)

    async def connect(self, host: str, port: int) -> socket.socket:
        """Connects to the first address of the host that accepts."""
        resolve, query = native("socket", "getaddrinfo"), (host, port, 0, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        try:
            *others, last = resolve(*query, socket.AI_NUMERICHOST)
        except socket.gaierror:
            *others, last = await self.offload(resolve, *query)
        for each in others:
            with contextlib.suppress(OSError):
                return await self._connect_to(*each)
        return await self._connect_to(*last)

    async def _connect_to(self, family: int, kind: int, protocol: int, _name: str, address: tuple[Any, ...]) -> socket.socket:
        opened: socket.socket = native("socket", "socket")(family, kind, protocol)
        try:
            self._inodes[opened.fileno()] = _inode(opened.fileno())
            opened.setblocking(False)
            await self.sock_connect(opened, address)
        except BaseException:
            opened.close()
            raise
        return opened

    def disown_sockets(self) -> None:
        """Keeps a forked child from holding its parent's connections open. Descriptors that have been reused are left alone."""
        with open(os.devnull, "rb") as null:
            for descriptor, inode in self._inodes.items():
                if inode is not None and _inode(descriptor) == inode:
                    os.dup2(null.fileno(), descriptor, inheritable=False)
