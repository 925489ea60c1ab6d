"""The application under test. Its tasks record their progress in Redis, and can wait there until a test lets them finish."""

import json
import os
import signal
import time

import celery
from celery.exceptions import Ignore, Reject, SoftTimeLimitExceeded
from celery.worker.control import control_command

import hqueue_sdk.celery


@control_command()
def break_connection(state):
    """The SDK outlasts any outage of a broker, so only a failure of its own would do this."""
    state.consumer.connection.transport.inbox.fail(hqueue_sdk.Error("planted"))


def create(settings):
    app = celery.Celery("shop", set_as_current=False)
    app.conf.update(settings)

    def task(function):
        return app.task(function, name=function.__name__, bind=True, shared=False, lazy=False)

    @task
    def step(self, name, is_held=False, retries=0):
        redis = self.backend.client
        redis.rpush("begun", name)
        if self.request.retries < retries:
            raise self.retry(countdown=0.2)
        while is_held and not redis.exists("released"):
            time.sleep(0.1)
        return name + "+"

    @task
    def show_redelivered(self, is_held=False):
        self.backend.client.rpush("begun", f"redelivered={self.request.delivery_info['redelivered']}")
        while is_held and not self.backend.client.exists("released"):
            time.sleep(0.1)

    @task
    def clean_up(self):
        try:
            time.sleep(3600)
        except SoftTimeLimitExceeded:
            self.backend.client.rpush("begun", "cleaning up")
        while not self.backend.client.exists("released"):
            time.sleep(0.1)

    def save():
        try:
            try:
                {}["unrelated"]
            except KeyError:
                raise ConnectionRefusedError("port 5432")  # A mere context is no cause.
        except OSError as error:
            raise RuntimeError("cannot save") from error

    @task
    def end(self, how):
        if how == "raise":
            raise KeyError("vat")
        if how.startswith("wrap"):
            try:
                save()
            except RuntimeError as error:
                if how == "wrap":
                    raise
                raise self.retry(["return"], exc=error, countdown=0)
        if how == "ignore":
            raise Ignore
        if how == "retry" and not self.request.retries:
            raise self.retry(exc=OSError("offline"), countdown=0)

    @app.task(name="early", acks_late=False, shared=False, lazy=False)
    def early():
        pass

    @task
    def nap(self, name):
        self.backend.client.rpush("begun", name)
        time.sleep(0.04)

    @task
    def join(self, names):
        return " ".join(names)

    @task
    def reject(self, requeue):
        self.backend.client.rpush("begun", f"redelivered={self.request.delivery_info['redelivered']}")
        raise Reject(requeue=requeue)

    @task
    def crash(self):
        self.backend.client.rpush("begun", "crash")
        os.kill(os.getpid(), signal.SIGKILL)

    return app


if "SHOP_SETTINGS" in os.environ:
    app = create(json.loads(os.environ["SHOP_SETTINGS"]))
