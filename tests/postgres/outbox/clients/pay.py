"""Applies the Django migration, pays orders 1 and 2, and rolls back the payment of two others."""

import sys
from importlib import import_module
from urllib.parse import urlsplit

import django
import psycopg
from django.conf import settings
from django.core.management import call_command
from django.db import transaction

url = urlsplit(sys.argv[1])
database = {"NAME": url.path[1:], "USER": url.username, "HOST": url.hostname, "PORT": url.port}
settings.configure(INSTALLED_APPS=["shop"], DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}})
django.setup()
call_command("migrate")

with_django, with_psycopg = import_module("with_django"), import_module("with_psycopg")
with_django.pay(1)
with transaction.atomic():
    with_django.pay(11)
    transaction.set_rollback(True)

with psycopg.connect(sys.argv[1]) as connection:
    with_psycopg.pay(connection, 2)
    with connection.transaction(force_rollback=True):
        with_psycopg.pay(connection, 12)
