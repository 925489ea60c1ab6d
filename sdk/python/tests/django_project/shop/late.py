from .framework import task
from .tasks import note


@task
def late():
    note("late")
