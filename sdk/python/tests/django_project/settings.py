import os

import django

BACKEND = "hqueue_sdk.django.backend.HQueueBackend"

INSTALLED_APPS = ["hqueue_sdk.django", "shop", *(["django_tasks"] if django.VERSION < (6, 0) else [])]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "127.0.0.1",
        "PORT": os.environ["DATABASE_PORT"],
        "NAME": "postgres",
        "USER": "postgres",
        # Connections that are kept and never checked are those that go stale.
        "CONN_MAX_AGE": None,
    }
}
TASKS = {
    "default": {
        "BACKEND": BACKEND,
        "QUEUES": ["default", "mail"],
        "OPTIONS": {
            "queue_prefix": "shop-",
            "partitions": 1,
            "imports": ["shop.reports", "shop.ordinary"],
            "schedules": {"shop.ordinary.yearly": {"every": 365 * 86400}},
            "subscription": {"retry-min": "1h", "retry-max": "1h", "concurrency-per-key": 3},
            "policies": {"shop.tasks.retried": {"attempts": 2, "retry_max": 0.01}},
        },
    },
    "dummy": {"BACKEND": f"{'django_tasks' if django.VERSION < (6, 0) else 'django.tasks'}.backends.dummy.DummyBackend"},
    "outbox": {"BACKEND": BACKEND, "QUEUES": ["default", "mail"], "OPTIONS": {"queue_prefix": "shop-", "outbox": "default"}},
}
