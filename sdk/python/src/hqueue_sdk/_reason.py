"""The text that goes to the broker with a failure or a rejection."""

import contextlib
import os
from collections.abc import Iterable

_MAX_ERRORS = 16
"""More would not fit into a reason."""


def _wants_details() -> bool:
    """Details are opt-in, because programs compare reasons, and the grant `monitor` can read them."""
    return os.environ.get("HQUEUE_ERROR_DETAILS") == "1"


def of(error: BaseException) -> str:
    """Returns the type and the message of the error, followed by its inner errors if details are wanted."""
    return with_inner(_named(*_parts(error)), error)


def message_of(error: BaseException) -> str:
    with contextlib.suppress(Exception):
        return str(error)
    return ""


def with_inner(text: str, error: BaseException) -> str:
    """Appends the error's explicit causes, and the members of exception groups."""
    found: list[BaseException] = []
    _collect(error, found)
    # A pool of processes sets the error's own stack trace as its cause.
    return with_causes(text, (_parts(inner) for inner in found[1:] if not type(inner).__name__.endswith("RemoteTraceback")))


def with_causes(text: str, causes: Iterable[tuple[str, str]]) -> str:
    """Appends each type and message, unless the text quotes it already or no details are wanted."""
    if not _wants_details():
        return text
    for name, message in causes:
        if (message or name) not in text:
            text = f"{text}; caused by: {_named(name, message)}".removeprefix("; ")
    return text


def fitted(reason: str, max_bytes: int) -> str:
    """Fits a reason into `max_bytes` of valid UTF-8. It keeps the start, and with details also the end."""
    if _wants_details():
        return shortened(reason, max_bytes)
    return reason.encode(errors="replace")[:max_bytes].decode(errors="ignore")


def shortened(text: str, max_bytes: int, gap: str = "\N{HORIZONTAL ELLIPSIS}", errors: str = "replace") -> str:
    """Fits the text into `max_bytes` of valid UTF-8. It keeps the start, which says what has failed, and the end, which often says why."""
    data = text.encode(errors=errors)
    if len(data) <= max_bytes:
        return data.decode()
    half = (max_bytes - len(gap.encode())) // 2
    return data[:half].decode(errors="ignore") + gap + data[-half:].decode(errors="ignore")


def _parts(error: BaseException) -> tuple[str, str]:
    return type(error).__name__, message_of(error)


def _named(name: str, message: str) -> str:
    return f"{name}: {message}".removesuffix(": ")


def _collect(error: object, found: list[BaseException]) -> None:
    if not isinstance(error, BaseException) or len(found) == _MAX_ERRORS or any(error is each for each in found):
        return
    found.append(error)
    # Either attribute may be a property that raises. Python 3.10 has groups only in a backport, so they are not told by their class.
    with contextlib.suppress(Exception):
        members = getattr(error, "exceptions", None)
        if isinstance(members, tuple):
            for member in members[:_MAX_ERRORS]:
                _collect(member, found)
    with contextlib.suppress(Exception):
        _collect(error.__cause__, found)
