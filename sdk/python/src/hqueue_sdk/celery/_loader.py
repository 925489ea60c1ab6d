"""A class for CELERY_LOADER, which makes Celery import the transport in a program that cannot be edited."""

from typing import Any

from celery import _state
from celery.loaders import default
from celery.loaders.app import AppLoader


class Loader(AppLoader):  # type: ignore[misc]
    """Behaves like Celery's own loaders. Set `CELERY_LOADER=hqueue_sdk.celery:Loader` instead of importing `hqueue_sdk.celery`."""

    def read_configuration(self, *args: object, **kwargs: object) -> Any:
        # The variable also replaces the loader of Celery's fallback application, which alone reads celeryconfig.py.
        if self.app is _state.default_app and self.app.main == "default":
            return default.Loader(self.app).read_configuration(*args, **kwargs)
        return super().read_configuration(*args, **kwargs)
