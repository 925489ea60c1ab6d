"""The token and the TLS context. Their files are read again for each new connection."""

import codecs
import contextlib
import os
import re
import ssl
from pathlib import Path

from . import _runtime
from ._settings import File


def _path(file: File | None) -> Path | None:
    """The path is absolute, since a server may change its directory later."""
    return Path(file).absolute() if file else None


def _checked(token: str) -> str:
    if not re.fullmatch(r"[!-~]{1,4095}", token.strip()):
        raise ValueError("invalid token: expected one token and nothing else")
    return token.strip()


def _read_token(file: Path) -> str:
    """Errors leave out the file's name, which may be the token itself by mistake."""
    try:
        data = file.read_bytes()
    except OSError as error:
        raise ValueError(f"cannot read the token file (token_file or HQUEUE_TOKEN_FILE): {error.strerror}") from None
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return _checked(data.decode("utf-16" if is_utf16 else "utf-8-sig", errors="replace"))


class Credentials:
    def __init__(
        self,
        tls: bool | ssl.SSLContext | None,
        ca: File | None,
        cert: File | None,
        key: File | None,
        token: str | None,
        token_file: File | None,
    ) -> None:
        if tls is False or isinstance(tls, ssl.SSLContext):
            if ca or cert or key:
                raise ValueError("tls_ca, tls_cert and tls_key cannot be combined with tls=False or an SSLContext")
        else:
            ca = ca or os.environ.get("HQUEUE_TLS_CA")
            if not (cert or key):
                cert, key = os.environ.get("HQUEUE_TLS_CERT"), os.environ.get("HQUEUE_TLS_KEY")
            if bool(cert) != bool(key):
                raise ValueError("a client certificate and its key must be given together")
            tls = bool(tls or ca or cert or os.environ.get("HQUEUE_TLS", "").lower() not in ("", "0", "n", "no", "f", "false", "off"))
        self._ca, self._cert, self._key = _path(ca), _path(cert), _path(key)
        self._loaded = self._tls_contents()
        self.context = self._load_context(password=None) if tls is True else tls or None

        if token is not None and token_file is not None:
            raise ValueError("token and token_file cannot be combined")
        if token is None:
            token, token_file = os.environ.get("HQUEUE_TOKEN"), token_file or os.environ.get("HQUEUE_TOKEN_FILE")
        self._token_file = _path(token_file)
        self.token = _read_token(self._token_file) if self._token_file else _checked(token) if token else None
        self.accepted_token = self.token
        """The last token that a broker accepted. Only a broker can tell that a newer one is half written."""
        if self.token is not None and self.context is None:
            raise ValueError("a token is never sent in plaintext: set tls_ca or tls, or unset HQUEUE_TOKEN")

    def _tls_contents(self) -> list[bytes] | None:
        """Returns None if a file is missing, or is a pipe, which can be read only once."""
        files = [file for file in (self._ca, self._cert, self._key) if file]
        with contextlib.suppress(OSError):
            if all(file.is_file() for file in files):
                return [file.read_bytes() for file in files]
        return None

    def _load_context(self, password: str | None) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        try:
            if self._ca:
                context.load_verify_locations(self._ca)
            else:
                context.load_default_certs()
        except OSError as error:
            raise ValueError(f"cannot read the CA file {self._ca}: {error}") from None
        try:
            if self._cert:
                context.load_cert_chain(self._cert, self._key, password)
        except OSError as error:
            raise ValueError(f"cannot read the client certificate {self._cert} or its key: {error}") from None
        return context

    async def refresh(self) -> None:
        """Keeps the last good value of a file that is missing or invalid."""
        if self._token_file or self._ca or self._cert:
            await _runtime.loop().offload(self._reread)

    def _reread(self) -> None:
        with contextlib.suppress(OSError, ValueError):
            if self._token_file and self._token_file.is_file():
                self.token = _read_token(self._token_file)
        with contextlib.suppress(ValueError):
            if (contents := self._tls_contents()) and contents != self._loaded:
                # The empty password keeps OpenSSL from prompting on the terminal.
                self.context, self._loaded = self._load_context(password=""), contents
