"""Parsing of the times that brokers and other SDKs write."""

import re
from datetime import datetime, time


def parse_datetime(text: str) -> datetime:
    return datetime.fromisoformat(_normalized(text))


def parse_time(text: str) -> time:
    return time.fromisoformat(_normalized(text))


def _normalized(text: str) -> str:
    """Python 3.10 does not read the suffix Z, and needs three or six digits in a fraction."""
    return re.sub(r"\.\d+", lambda fraction: fraction[0].ljust(7, "0")[:7], text.replace("Z", "+00:00"))
