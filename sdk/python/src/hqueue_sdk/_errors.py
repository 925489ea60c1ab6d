"""The errors that the SDK raises, and the outcomes that a listener raises."""

import enum
import math
import ssl
from datetime import timedelta

_NOT_OWNER = 1
_NO_SESSION = 2
_EARLIER_FAILED = 3
_NOT_STORED = 5
_CERTIFICATE_REASONS = {
    "CERTIFICATE_VERIFY_FAILED",
    "SSLV3_ALERT_BAD_CERTIFICATE",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED",
    "SSLV3_ALERT_CERTIFICATE_REVOKED",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN",
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED",
    "TLSV1_ALERT_ACCESS_DENIED",
    "TLSV1_ALERT_DECRYPT_ERROR",
    "TLSV1_ALERT_UNKNOWN_CA",
}
"""OpenSSL's codes for a certificate that either side does not accept."""


class ErrorCode(enum.IntEnum):
    """Why a broker refused a call."""

    INVALID = 1
    NOT_FOUND = 2
    EXISTS = 3
    WRONG_STATE = 4
    TOO_LARGE = 5
    OFFLINE = 6
    NO_SPACE = 7
    BUSY = 8
    FAILED = 9
    UNAUTHENTICATED = 10
    FORBIDDEN = 11


class Error(Exception):
    """The base class of the SDK's errors. Invalid arguments raise `ValueError` or `TypeError` instead."""

    retryable = False
    """Whether the same call can succeed later."""
    maybe_stored = False
    """Whether the call may have taken effect despite the error."""


class BrokerError(Error):
    """A broker refused the call. Its attribute `code` is an `ErrorCode`."""

    def __init__(self, message: str, code: int = ErrorCode.FAILED, reason: int | None = None) -> None:
        super().__init__(message)
        try:
            self.code = ErrorCode(code)
        except ValueError:
            self.code = ErrorCode.FAILED
        self._reason = reason
        uncertain = self.code in (ErrorCode.OFFLINE, ErrorCode.BUSY, ErrorCode.FAILED)
        self.retryable = uncertain or self.code is ErrorCode.NO_SPACE
        did_nothing = ((ErrorCode.OFFLINE, _NOT_OWNER), (ErrorCode.OFFLINE, _NO_SESSION), (ErrorCode.BUSY, _EARLIER_FAILED))
        self.maybe_stored = uncertain and reason != _NOT_STORED and (self.code, reason) not in did_nothing


class NetworkError(Error):
    """No broker could be reached or verified, or the connection was lost or timed out."""

    _is_about_certificate = False

    def __init__(self, message: str, *, retryable: bool = True, maybe_stored: bool = False) -> None:
        super().__init__(message)
        self.retryable = retryable
        self.maybe_stored = maybe_stored


class UnsupportedError(Error):
    """The broker does not know a method that this SDK calls, so upgrade the broker."""


class DamagedError(Error):
    """A scan has returned all readable messages, but others are damaged on the broker's disk."""


class ClosedError(Error):
    """The client, producer or pull iterator was closed."""


class HungError(Error):
    """A worker has stopped, because jobs that were given up and have not returned left it no way to run others. Let this end the process."""


class TimedOutError(Error, TimeoutError):
    """A producer's `send`, `flush` or `close`, or `Tasks.wait`, did not finish within its timeout."""

    retryable = True


class Busy(Exception):
    """Raised by a listener: deliver the message again later, without counting an attempt.

    `retry_after`, in seconds or as a timedelta, replaces the subscription's backoff. Only the messages ordered after this one wait with it.
    """

    _retry_after_ms: int | None = None

    def __init__(self, *args: object, retry_after: float | timedelta | None = None) -> None:
        super().__init__(*args)
        seconds = retry_after.total_seconds() if isinstance(retry_after, timedelta) else retry_after
        if seconds is not None:
            if not (isinstance(seconds, int | float) and math.isfinite(seconds)):
                raise ValueError(f"invalid retry_after {retry_after!r}: expected seconds or a timedelta")
            # A time that was computed from a deadline may have passed already.
            self._retry_after_ms = math.ceil(min(max(0, seconds * 1000), 1 << 62))


class Reject(Exception):
    """Raised by a listener: the message can never be consumed. The text is stored with its dead letter."""


class FailedAt(Exception):
    """Raised by a batch listener: the messages before `index` are consumed, and `error` is the outcome of the one at `index`."""

    def __init__(self, index: int, error: BaseException) -> None:
        super().__init__(index, error)
        self.index = index
        self.error = error


def network_error(message: str, cause: Exception | None, *, maybe_stored: bool = False) -> NetworkError:
    error = NetworkError(message, retryable=not isinstance(cause, ssl.SSLCertVerificationError), maybe_stored=maybe_stored)
    error._is_about_certificate = isinstance(cause, ssl.SSLError) and getattr(cause, "reason", None) in _CERTIFICATE_REASONS
    return error


def internal_error(cause: BaseException) -> Error:
    error = Error(f"a background task of the SDK failed: {cause!r}")
    error.maybe_stored, error.__cause__ = True, cause
    return error


def has_code(error: Error, *codes: ErrorCode) -> bool:
    return isinstance(error, BrokerError) and error.code in codes


def is_refusal(error: Error) -> bool:
    """Whether a consumer cannot work until its credentials or settings change. A missing or disabled queue is waited out instead."""
    if isinstance(error, NetworkError):
        return error._is_about_certificate
    return not error.retryable and not has_code(error, ErrorCode.NOT_FOUND, ErrorCode.WRONG_STATE)


def is_transient(error: Error) -> bool:
    """Whether the SDK retries this error by itself."""
    if isinstance(error, BrokerError):
        return error.code in (ErrorCode.OFFLINE, ErrorCode.BUSY)
    return error.retryable


def needs_another_broker(error: Error) -> bool:
    return isinstance(error, NetworkError) or (isinstance(error, BrokerError) and error._reason == _NO_SESSION)
