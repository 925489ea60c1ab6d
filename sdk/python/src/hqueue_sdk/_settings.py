"""Broker addresses and credentials, from arguments or from the environment variables of the command line."""

import codecs
import os
import re
import ssl
from pathlib import Path

File = str | os.PathLike[str]


def split_address(address: str) -> tuple[str, int]:
    match = re.fullmatch(r"(?:\[([0-9A-Fa-f:.]+)\]|([\w-]{1,63}(?:\.[\w-]{1,63})*\.?)):(\d{1,5})", address)
    if match is None or not 0 < int(match[3]) < 65536:
        raise ValueError(f"invalid broker address {address!r}: expected [hqueue://]HOST:PORT[,HOST:PORT]")
    return match[1] or match[2], int(match[3])


def addresses(url: str | None) -> list[str]:
    url = url or os.environ.get("HQUEUE_CONNECT") or "127.0.0.1:9190"
    if url.startswith("zk://"):
        raise ValueError("this SDK does not use ZooKeeper: name the brokers, as hqueue://HOST:PORT[,HOST:PORT]")
    found = [part.strip().removeprefix("hqueue://").removesuffix("/") for part in url.split(",")]
    for address in found:
        split_address(address)
    return found


def tls_context(tls: bool | ssl.SSLContext | None, ca: File | None, cert: File | None, key: File | None) -> ssl.SSLContext | None:
    if tls is False or isinstance(tls, ssl.SSLContext):
        if ca or cert or key:
            raise ValueError("tls_ca, tls_cert and tls_key cannot be combined with tls=False or an SSLContext")
        return tls or None
    ca = ca or os.environ.get("HQUEUE_TLS_CA")
    if not (cert or key):
        cert, key = os.environ.get("HQUEUE_TLS_CERT"), os.environ.get("HQUEUE_TLS_KEY")
    if bool(cert) != bool(key):
        raise ValueError("a client certificate and its key must be given together")
    if not (tls or ca or cert or os.environ.get("HQUEUE_TLS", "").lower() not in ("", "0", "n", "no", "f", "false", "off")):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        if ca:
            context.load_verify_locations(ca)
        else:
            context.load_default_certs()
    except OSError as error:
        raise ValueError(f"cannot read the CA file {ca}: {error}") from None
    try:
        if cert:
            context.load_cert_chain(cert, key)
    except OSError as error:
        raise ValueError(f"cannot read the client certificate {cert} or its key: {error}") from None
    return context


def token(given: str | None) -> str | None:
    """Errors leave out the file's name, which may be the token itself by mistake."""
    if given is None and (file := os.environ.get("HQUEUE_TOKEN_FILE")):
        try:
            data = Path(file).read_bytes()
        except OSError as error:
            raise ValueError(f"cannot read HQUEUE_TOKEN_FILE: {error.strerror}") from None
        is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        given = data.decode("utf-16" if is_utf16 else "utf-8-sig", errors="replace")
    elif not (given := os.environ.get("HQUEUE_TOKEN") if given is None else given):
        return None
    if not re.fullmatch(r"[!-~]{1,4095}", given.strip()):
        raise ValueError("invalid token: expected one token and nothing else")
    return given.strip()
