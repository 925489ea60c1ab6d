"""Warns about settings that have no effect."""

import functools

from .._threads import logger


@functools.cache
def once(text: str) -> None:
    logger.warning(text)
