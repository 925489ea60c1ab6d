"""The stack trace that goes to the broker with a failure or a rejection."""

import traceback

from . import _reason

_MAX_BYTES = 4096
"""The most that a broker keeps."""
_GAP = "\n...\n"


def of(error: BaseException) -> str | None:
    try:
        return shortened("".join(traceback.format_exception(error)))
    except Exception:  # noqa: BLE001 - formatting runs the application's code, and the push must be answered anyway
        return None


def shortened(trace: str) -> str:
    """Keeps the start and the end of a long trace, which have the first cause and the error itself."""
    return _reason.shortened(trace, _MAX_BYTES, _GAP, errors="backslashreplace")
