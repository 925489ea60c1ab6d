"""The text that goes to the broker with a failure or a rejection.

Causes can hold private data. The broker hides them by cutting the text at the first `; caused by: ` or ellipsis, so one of those must
precede every cause.
"""

import contextlib
from collections.abc import Iterable

_MAX_ERRORS = 16
"""More would not fit into a reason."""


def of(error: BaseException, wrapper: BaseException | None = None) -> str:
    """Returns the type and the message of the error, followed by its inner errors and those of the `FailedAt` that carries it."""
    return with_causes(_named(*_parts(error)), _inner_errors(error, wrapper))


def of_rejection(error: BaseException, wrapper: BaseException | None = None) -> str:
    """Like `of`, but names the type only if the causes would otherwise start the text."""
    causes = _inner_errors(error, wrapper)
    return with_causes(message_of(error) or (type(error).__name__ if causes else ""), causes)


def message_of(error: BaseException) -> str:
    with contextlib.suppress(Exception):
        return str(error)
    return ""


def with_causes(text: str, causes: Iterable[tuple[str, str]]) -> str:
    """Appends each type and message, unless the text quotes it already."""
    for name, message in causes:
        if (message or name) not in text:
            text = f"{text}; caused by: {_named(name, message)}"
    return text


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


def _inner_errors(error: BaseException, wrapper: BaseException | None) -> list[tuple[str, str]]:
    """Returns the explicit causes, and the members of exception groups."""
    found: list[BaseException] = []
    _collect(error, found)
    _collect(wrapper, found)
    inner = (each for each in found if each is not error and each is not wrapper)
    # A pool of processes sets the error's own stack trace as its cause.
    return [_parts(each) for each in inner if not type(each).__name__.endswith("RemoteTraceback")]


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
