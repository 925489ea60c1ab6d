"""The stack trace that goes to the broker with a failure or a rejection."""

import traceback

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
    data = trace.encode(errors="backslashreplace")
    if len(data) <= _MAX_BYTES:
        return data.decode()
    half = (_MAX_BYTES - len(_GAP)) // 2
    return data[:half].decode(errors="ignore") + _GAP + data[-half:].decode(errors="ignore")
