from .framework import task
from .tasks import note


@task
def report():
    note("report")
