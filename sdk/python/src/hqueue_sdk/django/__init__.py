"""A backend for Django's Tasks framework, and the command `hqueue_worker`. docs/django.md has the settings.

This module imports nothing from Django, which loads it before the task framework is ready.
"""

from ._key import key
from ._status import astatus, job_id, status

__all__ = ["astatus", "job_id", "key", "status"]
