"""Checks that an address that a broker named leads to the same cluster. Behind NAT or a port forward, it may lead to another one."""

from . import _decode, _encode, _fields
from ._errors import NetworkError
from ._link import Caller
from ._silence import Patience
from ._target import Identity


class UnverifiedError(NetworkError):
    """What answers at an address could not be shown to belong to the cluster."""


async def identify(connection: Caller, queue: str, timeout: float, patience: Patience | None = None) -> Identity:
    arguments = [_encode.string(_fields.IDENTIFY_ARGS_QUEUE_NAME, queue)]
    reply = await connection.call("identify", _decode.struct(_decode.Identified), arguments, timeout, patience)
    return Identity(queue, reply.cluster, reply.created_ms)
