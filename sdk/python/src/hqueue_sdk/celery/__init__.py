"""Importing this module lets Celery use a broker URL of the form `hqueue://HOST:PORT[,HOST:PORT]`. See docs/celery.md."""

from . import _install
from ._loader import Loader

__all__ = ["Loader"]

_install.register_transport()
