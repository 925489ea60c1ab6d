"""Opens connections: TCP, TLS, authentication, and the identity check."""

import ssl

from . import _decode, _encode, _fields, _runtime
from ._connection import Connection
from ._credentials import Credentials
from ._errors import Error, ErrorCode, NetworkError, has_code, is_refusal, is_transient, network_error
from ._identity import UnverifiedError, identify
from ._settings import is_unspecified, split_address
from ._target import Target
from ._tls import Tls
from ._waiting import within

_REREAD_SECONDS = 1


async def dial(target: Target, credentials: Credentials, timeout: float) -> Connection:
    """Each step may take `timeout` seconds."""
    if target.expected is not None and is_unspecified(target.address):
        raise UnverifiedError(f"a broker advertises {target.address}, which names no host")
    await within(_REREAD_SECONDS, credentials.refresh())
    token, accepted = credentials.token, credentials.accepted_token
    try:
        try:
            connection = await _open(target, credentials.context, token, timeout)
        except Error as error:
            if token == accepted or not has_code(error, ErrorCode.UNAUTHENTICATED):
                raise
            return await _open(target, credentials.context, accepted, timeout)
    except Error as error:
        error.maybe_stored = False
        if target.expected is not None and (is_refusal(error) or not is_transient(error)):
            raise UnverifiedError(f"cannot verify that {target.address} belongs to this cluster: {error}") from error
        raise
    credentials.accepted_token = token
    return connection


async def _open(target: Target, context: ssl.SSLContext | None, token: str | None, timeout: float) -> Connection:
    connection, expected = Connection(target), target.expected
    try:
        if not await within(timeout, _connect(connection, context)):
            raise NetworkError(f"cannot connect to {target.address}: no answer within {timeout:g} s")
        if token is not None:
            await connection.call("authenticate", _decode.VOID, [_encode.string(_fields.AUTHENTICATE_ARGS_TOKEN, token)], timeout)
        if expected is not None and not expected.matches(await identify(connection, expected.queue, timeout)):
            raise UnverifiedError(f"the advertised address {target.address} leads to another cluster")
    except BaseException:
        connection.close()
        raise
    return connection


async def _connect(connection: Connection, context: ssl.SSLContext | None) -> None:
    try:
        host, port = split_address(connection.address)
        tls = Tls(context, host) if context else None
        await connection.open(await _runtime.loop().connect(host, port), tls)
    except (OSError, ValueError) as error:
        raise network_error(f"cannot connect to {connection.address}: {str(error) or type(error).__name__}", error) from error
