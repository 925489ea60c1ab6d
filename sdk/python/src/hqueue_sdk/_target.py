"""Where a connection goes, and which cluster it must find there."""

from typing import NamedTuple


class Identity(NamedTuple):
    queue: str
    cluster: str
    """Empty until a configured broker has answered."""
    created_ms: int | None
    """When the queue was created, or None if it does not exist."""

    def matches(self, other: Identity) -> bool:
        return bool(self.cluster) and self.cluster == other.cluster


class Target(NamedTuple):
    """An address, and the identity that each connection to it must show. Configured addresses need none."""

    address: str
    expected: Identity | None = None
