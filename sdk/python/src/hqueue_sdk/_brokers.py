"""Chooses a broker for each call, and pools the connections. Everything here runs on the I/O thread."""

import asyncio
import contextlib
import functools
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, TypeVar

from . import _decode, _dialer, _encode, _fields, _runtime
from ._channels import Channels
from ._connection import PROBE_SECONDS, Connection
from ._credentials import Credentials
from ._errors import BrokerError, ClosedError, Error, ErrorCode, NetworkError, has_code, is_transient, needs_another_broker
from ._identity import identify
from ._link import Caller, Link
from ._loans import Loan, Loans
from ._multiplexer import LongPolls, Multiplexer
from ._sharing import Sharing
from ._silence import Patience
from ._target import Identity, Target
from ._watchdog import PATIENCE_SECONDS, Watchdog

T = TypeVar("T")
C = TypeVar("C", bound=Caller)

_MAX_CALLS = 64
"""Calls in flight per broker and client, each on its own connection. Those on a shared connection do not count."""
_OPEN_CHANNELS_SECONDS = 5


class Progress:
    """How far one call has got."""

    def __init__(self) -> None:
        self.loans: list[Loan] = []
        """The connection on which an application's thread has sent the call, if any. `Brokers.call` takes it, and continues there."""
        self.maybe_stored = False
        """Tells a caller that cancels the call whether it may have taken effect."""

    def check_wanted(self) -> None:
        """Runs when a connection is ready, just before the call is written. It can raise to prevent that."""


class Brokers(_runtime.ForkAware):
    """The configured brokers, and a pool of connections to them and to the owners of partitions."""

    def __init__(self, addresses: list[str], credentials: Credentials, timeout: float, connect_timeout: float) -> None:
        self.addresses = addresses
        self.timeout = timeout
        self.connect_timeout = connect_timeout
        self.is_closed = False
        self.has_many_queues = False
        """Whether the client has opened producers for more than one queue."""
        self._first_queue: str | None = None
        self._credentials = credentials
        self._preferred = 0
        super().__init__()

    def _reset(self) -> None:
        self._idle: dict[Target, list[Connection]] = {}
        self.loans = Loans(self.addresses)
        self._slots: defaultdict[str | None, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(_MAX_CALLS))
        self._watchdog = Watchdog(self._ping)
        self._search: asyncio.Task[None] | None = None
        self._multiplexers = Sharing(Multiplexer, self.timeout, self.note_failure)
        self._long_polls: Sharing[Multiplexer] = Sharing(LongPolls, self.timeout, self.note_failure)
        self._channels = Sharing(Channels, max(_OPEN_CHANNELS_SECONDS, self.connect_timeout))

    @property
    def preferred(self) -> str:
        """The configured broker that is tried first. Any thread can read this."""
        return self.addresses[self._preferred]

    def note_producer(self, queue: str) -> None:
        self._first_queue = self._first_queue or queue
        self.has_many_queues |= queue != self._first_queue

    def target(self, address: str, identity: Identity) -> Target:
        """Returns how to reach an address that was named by a broker with this identity."""
        return Target(address, None if address in self.addresses else identity)

    async def dial(self, target: Target) -> Connection:
        return await _dialer.dial(target, self._credentials, self.connect_timeout)

    async def open_channel(self, target: Target) -> Link:
        """Returns a connection instead if the broker refuses channels. The caller must make a call before it awaits anything else."""
        found = await self._channels.find(lambda: target, lambda: self.dial(target))
        return found.open() if isinstance(found, Channels) else found

    async def _find_multiplexer(self, among: Sharing[Multiplexer], target: Target | None, patience: Patience | None) -> Multiplexer | None:
        """Returns None if the broker refuses to reorder replies. The call then uses the pool, so that one queue cannot delay another."""
        while True:
            found = await among.find(lambda: target or Target(self.preferred), lambda: self.acquire(target), patience)
            if not isinstance(found, Multiplexer):
                self.release(found)
                return None
            if self.is_closed:
                found.retire()
            elif not found.needs_probe:
                return found
            elif not await found.probe():
                self._close_idle(found.target)

    async def acquire(self, target: Target | None = None) -> Connection:
        """Takes a connection to `target`, or else to the first configured broker that answers."""
        if self.is_closed:
            raise ClosedError("the client is closed")
        connection = await self._choose() if target is None else await self._take_live(target) or await self.dial(target)
        return self._watched(connection)

    def _watched(self, connection: Connection) -> Connection:
        has_alternative = self.addresses != [connection.address]
        connection.watchdog = self._watchdog if has_alternative else None
        return connection

    def _take_idle(self, target: Target) -> Connection | None:
        while idle := self._idle.get(target):
            if (connection := idle.pop()).is_open:
                return connection
        while target.expected is None and (loan := self.loans.borrow(target.address)):
            if (connection := self.loans.take_back(loan)).is_open:
                return connection
        return None

    def lend(self) -> None:
        """Lends an idle connection of the preferred broker to the application's threads."""
        idle = self._idle.get(Target(self.preferred))
        if idle and self.loans.has_room and (connection := idle.pop()).is_open:
            self.loans.lend(connection)

    def take_back(self, loan: Loan) -> None:
        """Returns a lent connection without a call in flight to the pool."""
        self.release(self.loans.take_back(loan))

    async def _take_live(self, target: Target) -> Connection | None:
        connection = self._take_idle(target)
        if connection is None or await connection.is_alive():
            return connection
        # The others have been idle for even longer.
        self._close_idle(target)
        return None

    def _close_idle(self, target: Target) -> None:
        """A learned address has a target for each queue, and this covers them all."""
        for each in [each for each in self._idle if each.address == target.address]:
            for connection in self._idle.pop(each):
                connection.close()
        while loan := self.loans.borrow(target.address):
            self.loans.take_back(loan).close()

    async def _choose(self) -> Connection:
        """Takes a broker without a ZooKeeper session only if no other answers."""
        errors, fallback = [], None
        for candidate in self.in_order():
            try:
                return await self._take_live(Target(candidate)) or await self._dial_and_ping(candidate)
            except Error as error:
                if not needs_another_broker(error):
                    raise
                self.note_failure(Target(candidate), error)
                errors.append(error)
                if isinstance(error, BrokerError):
                    fallback = fallback or candidate
        if fallback is not None:
            self._preferred = self.addresses.index(fallback)
            return await self.dial(Target(fallback))
        raise NetworkError("; ".join(map(str, errors)), retryable=any(error.retryable for error in errors)) from errors[-1]

    async def _dial_and_ping(self, address: str) -> Connection:
        """The operating system accepts connections for a frozen broker too."""
        connection = await self.dial(Target(address))
        if len(self.addresses) > 1:
            try:
                await connection.call("ping", _decode.VOID, [], PATIENCE_SECONDS)
            except Error as error:
                if needs_another_broker(error):
                    connection.close()
                    raise
        return connection

    async def _ping(self, target: Target) -> None:
        """Pings for the watchdog, whose own timeout ends first. Silence on a stale connection would say nothing about the broker."""
        connection = self._take_idle(target)
        if connection is not None and connection.is_stale:
            connection.close()
            connection = None
        connection = connection or await _dialer.dial(target, self._credentials, 2 * PATIENCE_SECONDS)
        try:
            await connection.call("ping", _decode.VOID, [], 2 * PATIENCE_SECONDS)
        finally:
            self.release(connection)

    def release(self, connection: Connection) -> None:
        connection.watchdog = connection.admit = None
        if self.is_closed or len(self._idle.get(connection.target, ())) >= _MAX_CALLS:
            connection.close()
        elif connection.is_open:
            self._idle.setdefault(connection.target, []).append(connection)

    def in_order(self) -> list[str]:
        return self.addresses[self._preferred :] + self.addresses[: self._preferred]

    def note_failure(self, target: Target, error: Error) -> None:
        if needs_another_broker(error):
            self._close_idle(target)
            self._retire_shared(target)
            if target.address != self.preferred:
                return
            if not isinstance(error, NetworkError) or target not in self._watchdog.answering:
                self._preferred = (self._preferred + 1) % len(self.addresses)
            elif self._search is None or self._search.done():
                self._search = _runtime.spawn(self._prefer_another(), lambda _: None)

    def _retire_shared(self, target: Target | None = None) -> None:
        self._multiplexers.retire(target)
        self._long_polls.retire(target)

    async def _prefer_another(self) -> None:
        """Leaves a broker that answers pings only for another that does. The next one may be the frozen owner for which it was waiting."""
        for address in self.in_order()[1:]:
            with contextlib.suppress(Error):
                self.release(await self._dial_and_ping(address))
                self._preferred = self.addresses.index(address)
                return

    async def use(self, calls: Callable[[Connection], Awaitable[T]], target: Target | None = None) -> T:
        """Makes calls on a connection of their own."""
        return await self._use(self.acquire, calls, target)

    async def _acquire_shared(self, among: Sharing[Multiplexer], patience: Patience | None, target: Target | None) -> Caller:
        return await self._find_multiplexer(among, target, patience) or await self.acquire(target)

    async def _use(self, acquire: Callable[[Target | None], Awaitable[C]], calls: Callable[[C], Awaitable[T]], target: Target | None) -> T:
        """Makes calls on one connection. Repeats them only if the broker did nothing, and another broker or new credentials may help."""
        others, may_renew = len(self.addresses) - 1 if target is None else 0, True
        while True:
            connection = await acquire(target)
            try:
                return await calls(connection)
            except Error as error:
                self.note_failure(connection.target, error)
                if has_code(error, ErrorCode.UNAUTHENTICATED, ErrorCode.FORBIDDEN):
                    # A connection keeps the credentials with which it was opened.
                    connection.retire()
                    self._close_idle(connection.target)
                if may_renew and has_code(error, ErrorCode.UNAUTHENTICATED):
                    self._retire_shared(connection.target)
                    may_renew = False
                elif others > 0 and not error.maybe_stored and needs_another_broker(error):
                    others -= 1
                else:
                    raise
            finally:
                if isinstance(connection, Connection):
                    self.release(connection)

    async def call(
        self,
        method: str,
        returns: _decode.Kind,
        *arguments: bytes,
        target: Target | None = None,
        errors_in: Callable[[Any], Iterable[Error]] = lambda _: (),
        may_share: bool = False,
        patience: Patience | None = None,
        progress: Progress | None = None,
    ) -> Any:
        """Makes one call. `errors_in` lists the errors inside its result. A caller that would repeat the call passes `patience`."""
        state = progress or Progress()
        begun = state.loans.pop() if state.loans else None

        async def acquire_begun(target: Target | None) -> Connection:
            return begun.connection if begun else await self.acquire(target)

        async def exchange(connection: Caller) -> Any:
            nonlocal begun
            if begun is None:
                state.check_wanted()
                return await connection.call(method, returns, arguments, self.timeout, patience)
            loan = begun
            begun = None
            return await loan.connection.reply(method, returns, self.timeout, patience, time.monotonic() - loan.sent_at)

        async def call(connection: Caller) -> Any:
            state.maybe_stored = True
            try:
                result = await exchange(connection)
            except Error as error:
                state.maybe_stored = error.maybe_stored
                raise
            for each in errors_in(result):
                self.note_failure(connection.target, each)
            return result

        if begun:
            self._watched(self.loans.take_back(begun))
            return await self._use(acquire_begun, call, None)
        if may_share and await self._find_multiplexer(self._multiplexers, target, patience):
            return await self._use(functools.partial(self._acquire_shared, self._multiplexers, patience), call, target)
        slots = self._slots[target.address if target else None]
        try:
            await (asyncio.wait_for(slots.acquire(), self.timeout) if slots.locked() else slots.acquire())
        except TimeoutError:
            raise NetworkError(f"all {_MAX_CALLS} connections were in use for {self.timeout:g} s") from None
        try:
            return await self.use(call, target)
        finally:
            slots.release()

    async def long_poll(self, method: str, returns: _decode.Kind, arguments: Sequence[bytes], seconds: float) -> Any:
        """Makes a call that the broker may hold for this long. No other call waits for it, or for its connection."""
        acquire = functools.partial(self._acquire_shared, self._long_polls, Patience())
        return await self._use(acquire, lambda connection: connection.call(method, returns, arguments, seconds + self.timeout), None)

    async def retrying(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Retries something that is safe to repeat."""
        retries = Retries(self.timeout)
        while True:
            try:
                return await attempt()
            except Error as error:
                await retries.pause_or_raise(error)

    async def call_with_retries(self, method: str, returns: _decode.Kind, *arguments: bytes) -> Any:
        return await self.retrying(lambda: self.call(method, returns, *arguments))

    async def call_at_most_once(self, method: str, returns: _decode.Kind, *arguments: bytes) -> Any:
        """Like `call_with_retries`, but gives up as soon as an attempt may have taken effect."""
        retries = Retries(self.timeout)
        while True:
            try:
                return await self.call(method, returns, *arguments)
            except Error as error:
                if error.maybe_stored:
                    raise
                await retries.pause_or_raise(error)

    async def owners(self, queue: str, may_share: bool = False, patience: Patience | None = None) -> list[str]:
        """Returns the owner of each partition, or an empty string if it has none. Use `locate` for addresses to dial."""
        named = _encode.string(_fields.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, queue)
        if not may_share and (connection := self._take_idle(Target(self.preferred))):
            try:
                if connection.is_stale:
                    # This call is safe to repeat, so it takes the place of the ping. The one below deals with any error.
                    return list(await connection.call("getQueueLocations", _decode.list_of(_decode.TEXT), [named], PROBE_SECONDS))
            except Error:
                if not connection.is_open:
                    self._close_idle(connection.target)
            finally:
                self.release(connection)
        return list(await self.call("getQueueLocations", _decode.list_of(_decode.TEXT), named, may_share=may_share, patience=patience))

    async def locate(self, queue: str, may_share: bool = False) -> tuple[Identity, list[str]]:
        """Returns the identity of a configured broker, and the owner that it names for each partition."""
        patience = Patience()
        acquire_shared = functools.partial(self._acquire_shared, self._multiplexers, patience)

        async def calls(connection: Caller) -> tuple[Identity, list[str]]:
            named = _encode.string(_fields.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, queue)
            owners = await connection.call("getQueueLocations", _decode.list_of(_decode.TEXT), [named], self.timeout, patience)
            return await identify(connection, queue, self.timeout, patience), list(owners)

        return await self.retrying(lambda: self._use(acquire_shared, calls, None) if may_share else self.use(calls))

    async def subscription(self, queue: str, name: str) -> _decode.Subscription:
        arguments = _encode.string(_fields.SUBSCRIBER_STATUS_ARGS_QUEUE_NAME, queue)
        arguments += _encode.string(_fields.SUBSCRIBER_STATUS_ARGS_SUBSCRIBER, name)
        status: _decode.QueueStatus = await self.call_with_retries("subscriberStatus", _decode.struct(_decode.QueueStatus), arguments)
        for each in status.subscriptions:
            if each.name == name:
                return each
        raise BrokerError(f"queue {queue!r} has no subscriber {name!r}", ErrorCode.NOT_FOUND)

    def close(self) -> None:
        self.is_closed = True
        self._retire_shared()
        for target in [*self._idle, *map(Target, self.addresses)]:
            self._close_idle(target)


class Retries:
    """Retries transient errors for a time after the first, so that a timeout still leaves time for another broker."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._deadline: float | None = None
        self._backoffs = _runtime.backoffs()
        self._maybe_stored = False

    async def pause_or_raise(self, error: Error) -> None:
        self._maybe_stored = error.maybe_stored = error.maybe_stored or self._maybe_stored
        self._deadline = self._deadline or time.monotonic() + self._seconds
        if not is_transient(error) or time.monotonic() >= self._deadline:
            raise error
        await asyncio.sleep(next(self._backoffs))
