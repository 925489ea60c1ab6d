"""The Tasks framework that the project uses: the backport `django_tasks` if it is an installed application, or else Django's own."""

import importlib
import importlib.util
import re
from types import ModuleType

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

_OLDEST_BACKPORT = (0, 12)
"""The first with the API of Django 6. Earlier ones have other statuses, and some defer an enqueue until the commit."""
_HAS_BACKPORT = any(app.partition(".")[0] == "django_tasks" for app in settings.INSTALLED_APPS)
_PACKAGE = "django_tasks" if _HAS_BACKPORT or importlib.util.find_spec("django.tasks") is None else "django.tasks"


def _import_supported() -> ModuleType:
    needed = "HQueue needs Django 6, or django-tasks 0.12 or later"
    if importlib.util.find_spec(_PACKAGE) is None:
        raise ImproperlyConfigured(needed)
    package = importlib.import_module(_PACKAGE)
    version = getattr(package, "__version__", "an unnumbered version")
    if _PACKAGE == "django_tasks" and tuple(map(int, re.findall(r"\d+", version))) < _OLDEST_BACKPORT:
        raise ImproperlyConfigured(f"{needed}, but {version} is installed: run pip install 'django-tasks>=0.12'")
    return package


tasks = _import_supported()
base = importlib.import_module(f"{_PACKAGE}.base")
backends = importlib.import_module(f"{_PACKAGE}.backends.base")
signals = importlib.import_module(f"{_PACKAGE}.signals")
