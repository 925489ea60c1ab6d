import importlib

import django

PACKAGE = "django_tasks" if django.VERSION < (6, 0) else "django.tasks"

task = importlib.import_module(PACKAGE).task
signals = importlib.import_module(f"{PACKAGE}.signals")
