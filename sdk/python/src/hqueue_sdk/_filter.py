"""Which messages a reader asks for."""

from collections.abc import Iterable, Mapping

from . import _encode, _fields
from ._message import Data, to_bytes


def _listed(values: Data | Iterable[Data]) -> list[bytes]:
    return [to_bytes(value) for value in ([values] if isinstance(values, str | bytes) else values)]


class Filter:
    def __init__(self, topics: Data | Iterable[Data], topic_prefixes: Data | Iterable[Data], match: Mapping[str, Data] | None) -> None:
        if match is not None and not (isinstance(match, Mapping) and all(isinstance(name, str) for name in match)):
            raise TypeError('match must map the names of headers to values, as in {"region": "eu"}')
        self.topics = _listed(topics)
        prefixes = _listed(topic_prefixes)
        self.has_conditions = bool(prefixes or match)
        self._conditions = _encode.topics(_fields.FILTER_TOPIC_PREFIXES, prefixes) + _encode.options(_fields.FILTER_HEADERS, match or {})

    def conditions(self, field: int) -> bytes:
        """Encodes the prefixes and headers as a TFilter, if there are any."""
        return _encode.nested(field, self._conditions) if self.has_conditions else b""

    def method(self, name: str) -> str:
        """A broker accepts conditions only under the method's name in HQueueFilterService."""
        return f"{name}Filtered" if self.has_conditions else name
