"""Registers the SDK as a Django application, so that Django finds its command."""

from django.apps import AppConfig


class HQueueConfig(AppConfig):  # type: ignore[misc]
    name = "hqueue_sdk.django"
    label = "hqueue"
    verbose_name = "HQueue"
