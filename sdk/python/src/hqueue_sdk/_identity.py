"""Checks that an address that a broker named leads to the same cluster. Behind NAT or a port forward, it may lead to another one."""

from typing import NamedTuple

from . import _decode, _encode
from ._connection import Connection
from ._errors import NetworkError, UnsupportedError


class UnverifiedError(NetworkError):
    """What answers at an address could not be shown to belong to the cluster."""


class Identity(NamedTuple):
    queue: str
    cluster: str | None
    """None if the broker is too old for `identify`."""
    created_ms: int | None

    def matches(self, other: "Identity") -> bool:
        if self.cluster and other.cluster:
            return self.cluster == other.cluster
        return self.created_ms is not None and self.created_ms == other.created_ms


class Target(NamedTuple):
    """An address, and the identity that each connection to it must show. Configured addresses need none."""

    address: str
    expected: Identity | None = None


async def identify(connection: Connection, queue: str, timeout: float) -> Identity:
    arguments = [_encode.string(1, queue)]
    try:
        reply = await connection.call("identify", _decode.struct(_decode.Identified), arguments, timeout)
        return Identity(queue, reply.cluster, reply.created_ms)
    except UnsupportedError:
        reply = await connection.call("describeQueue", _decode.struct(_decode.Described), arguments, timeout)
        return Identity(queue, None, reply.created_ms)
