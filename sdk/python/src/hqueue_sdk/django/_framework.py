"""The Tasks framework that the project uses: the backport `django_tasks` if it is an installed application, or else Django's own."""

import importlib
import importlib.util

from django.conf import settings

_HAS_BACKPORT = any(app.partition(".")[0] == "django_tasks" for app in settings.INSTALLED_APPS)
_PACKAGE = "django_tasks" if _HAS_BACKPORT or importlib.util.find_spec("django.tasks") is None else "django.tasks"

tasks = importlib.import_module(_PACKAGE)
base = importlib.import_module(f"{_PACKAGE}.base")
backends = importlib.import_module(f"{_PACKAGE}.backends.base")
signals = importlib.import_module(f"{_PACKAGE}.signals")
