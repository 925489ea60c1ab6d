"""Checks broker addresses and timeouts."""

import ipaddress
import os
import re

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


def is_unspecified(address: str) -> bool:
    """Returns whether the host is 0.0.0.0 or [::], which would lead to the client's own machine."""
    try:
        host = ipaddress.ip_address(split_address(address)[0])
    except ValueError:
        return False
    return (getattr(host, "ipv4_mapped", None) or host).is_unspecified


def check_timeout(timeout: float | None) -> None:
    if timeout is not None and not (isinstance(timeout, int | float) and timeout >= 0):
        raise ValueError(f"invalid timeout {timeout!r}: expected a number of seconds, at least 0")
