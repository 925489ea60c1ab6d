"""`celery hqueue`."""

from typing import Any

import click
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError

from .. import _decode
from .._errors import Error
from .._runtime import block_on
from ._install import SCHEME


def check_connection(app: Any) -> None:
    with app.connection_for_write() as connection:
        if connection.transport.driver_type != SCHEME:
            raise click.ClickException(f"the broker URL is {connection.as_uri()}, which does not start with {SCHEME}://")
        try:
            connection.ensure_connection(max_retries=0)
            # Connecting may send nothing, so only a call shows that a broker answers and accepts this client.
            block_on(connection.transport.cluster.client._brokers.call("ping", _decode.VOID))
        except (Error, ImproperlyConfigured, OperationalError, ValueError) as error:
            raise click.ClickException(str(error)) from error
        click.echo(f"connected to {connection.as_uri()}")
